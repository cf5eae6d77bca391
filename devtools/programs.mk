# Installs the programs that the full tests and the benchmarks need. The Makefile includes this file.
# Targets with a `## text` description belong in maintenance.mk, where the tests read them.

# What the tests with the mark `full` need of the system.
PROGRAMS := chromium postgresql redis-server nginx faketime prometheus curl openssl git ip cc node npm
# Debian has none of these. They come from conda-forge, into the checkout.
FETCHED := consul traefik

# If a program is missing, pytest reports the tests that need it as skipped. The exception is
# redis-server, for which the tests fall back to Valkey. The tests always start their own servers.
.PHONY: $(PROGRAMS)
ip: PACKAGE := iproute2
cc: PACKAGE := gcc libc6-dev
node: PACKAGE := nodejs
$(PROGRAMS):
	@found() { command -v $@ || ls -d /usr/lib/$@/*/bin/initdb || ls /usr/sbin/$@; }; \
	found > /dev/null 2>&1 && exit; \
	packages="$(or $(PACKAGE),$@)"; \
	if [ "$$(id -u)" = 0 ] && command -v apt-get > /dev/null; then \
		echo "$@ is missing: installing $$packages on this system with apt-get"; \
		apt-get -qq update && DEBIAN_FRONTEND=noninteractive \
			apt-get -qq install --no-install-recommends $$packages > /dev/null; \
	fi; \
	found > /dev/null 2>&1 || echo "NOT TESTED with $@, which is missing: apt-get install $$packages"

.PHONY: $(FETCHED)
$(FETCHED):
	@found() { test -x $(FETCHED_TO)/$@/bin/$@ || command -v $@; }; \
	found > /dev/null && exit; \
	if command -v micromamba > /dev/null; then \
		echo "$@ is missing: installing it into $(FETCHED_TO) with micromamba"; \
		micromamba create --quiet --yes --prefix "$$PWD/$(FETCHED_TO)/$@" -c conda-forge $@ > /dev/null; \
	fi; \
	found > /dev/null || echo "NOT TESTED with $@, which is missing: put it or micromamba on PATH"

# It has no wheels, so it is not in requirements-dev.txt: `make test` needs no compiler.
# Its build changes the environment while its threads start compilers, and then fails at times.
# CPUCOUNT=1 turns those threads off.
.PHONY: uwsgi
uwsgi: venv-dev cc
	@test -x $(BIN)/uwsgi || { echo "compiling uWSGI into $(VENV)"; CPUCOUNT=1 $(PIP) uwsgi==2.0.31; } || \
		echo "NOT TESTED with uWSGI, which needs a C compiler and the headers of Python"

# Unpack Debian's package instead of installing it, which would start an agent on all addresses.
.PHONY: serf
serf:
	@command -v serf > /dev/null || test -x $(FETCHED_TO)/serf/usr/bin/serf || { \
		mkdir -p $(FETCHED_TO)/serf && cd $(FETCHED_TO)/serf && \
		apt-get -qq download serf && dpkg-deb -x serf_*.deb . && rm serf_*.deb; }

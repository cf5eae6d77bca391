# Installs the programs that the full tests and the benchmarks need. The Makefile includes this file.
# Put targets that have a `## text` description in maintenance.mk instead, because the tests that
# check the list of targets don't read this file.

# The system programs that tests with the `full` marker require.
PROGRAMS := chromium postgresql redis-server nginx faketime prometheus curl openssl git ip cc node npm
# Only `make check-shell` and `make prove-install` need these.
OTHER_PROGRAMS := shellcheck debootstrap systemd-nspawn
# Debian doesn't package these programs, so they are installed from conda-forge into the checkout.
# `new-nginx` is an nginx that forwards with HTTP/1.1 by default, which Debian's doesn't.
FETCHED := consul traefik new-nginx

# If a program is missing, pytest reports the tests that need it as skipped. The exception is
# redis-server, for which the tests fall back to Valkey. The tests always start their own servers.
.PHONY: $(PROGRAMS) $(OTHER_PROGRAMS)
systemd-nspawn: PACKAGE := systemd-container
ip: PACKAGE := iproute2
cc: PACKAGE := gcc libc6-dev
node: PACKAGE := nodejs
$(PROGRAMS) $(OTHER_PROGRAMS):
	@found() { command -v $@ || ls -d /usr/lib/$@/*/bin/initdb || ls /usr/sbin/$@; }; \
	found > /dev/null 2>&1 && exit; \
	packages="$(or $(PACKAGE),$@)"; \
	if [ "$$(id -u)" = 0 ] && command -v apt-get > /dev/null; then \
		echo "$@ was not found. Installing $$packages system-wide with apt-get."; \
		apt-get -qq update && DEBIAN_FRONTEND=noninteractive \
			apt-get -qq install --no-install-recommends $$packages > /dev/null; \
	fi; \
	found > /dev/null 2>&1 || echo "NOT TESTED: $@ was not found. To install it, run: apt-get install $$packages"

.PHONY: $(FETCHED)
new-nginx: PACKAGE := nginx>=1.30
new-nginx: FILE := sbin/nginx
$(FETCHED):
	@found() { test -x $(FETCHED_TO)/$@/$(or $(FILE),bin/$@) || command -v $@; }; \
	found > /dev/null && exit; \
	if command -v micromamba > /dev/null; then \
		echo "$@ was not found. Installing it into $(FETCHED_TO) with micromamba."; \
		micromamba create --quiet --yes --prefix "$$PWD/$(FETCHED_TO)/$@" -c conda-forge "$(or $(PACKAGE),$@)" > /dev/null; \
	fi; \
	found > /dev/null || echo "NOT TESTED: $@ was not found. Add either $@ or micromamba to PATH."

# pyuwsgi is uWSGI built as an extension module. Unlike the `uwsgi` package, it has wheels, and
# works with a Python that has no libpython.
.PHONY: uwsgi
uwsgi: venv-dev
	@test -x $(BIN)/uwsgi || $(PIP) pyuwsgi==2.0.31 || echo "NOT TESTED: uWSGI could not be installed."

# Only unpack the Debian package. Installing it would start a Serf agent that listens on all network
# interfaces.
.PHONY: serf
serf:
	@command -v serf > /dev/null || test -x $(FETCHED_TO)/serf/usr/bin/serf || { \
		mkdir -p $(FETCHED_TO)/serf && cd $(FETCHED_TO)/serf && \
		apt-get -qq download serf && dpkg-deb -x serf_*.deb . && rm serf_*.deb; }

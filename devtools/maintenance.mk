# Targets for occasional maintenance tasks. The Makefile includes this file and defines the shared
# variables. A line that starts with `##@` becomes a heading in `make help`.

##@ More tests
.PHONY: test-full test-rest coverage check-shell

ALL := -o testpaths=tests

test-full: venv-dev $(PROGRAMS) $(FETCHED) uwsgi ## Run all tests (as root, this also installs the Debian packages they need)
	@$(PYTEST) $(ALL) $(ARGS)

test-rest: venv-dev $(PROGRAMS) $(FETCHED) uwsgi ## Like `make test-full`, but skip the quick tests, which `make test` runs
	@$(PYTEST) $(ALL) -m "not quick or slow or full" $(ARGS)

# Print the report even if tests fail. Measuring coverage makes the nodes slower and increases their
# memory use, which can cause failures.
coverage: venv-dev ## Run the tests and report line and branch coverage (pytest options in ARGS)
	@$(BIN)/coverage erase
	@$(subst -m pytest,-m coverage run -m pytest,$(PYTEST)) $(ALL) $(ARGS); status=$$?; \
		$(BIN)/coverage combine --quiet && $(BIN)/coverage report && exit $$status

check-shell: shellcheck ## Check the shell scripts with ShellCheck
	git grep -lzE '^#!/(bin/sh|usr/bin/env bash)$$' -- ':!*.py' ':!*.md' | xargs -0 shellcheck

##@ Other versions of the dependencies
.PHONY: test-lowest

OLD := .venv-lowest
# First pin the direct dependencies to their minimum versions, and then resolve the indirect ones
# against those pins. In a single step, the latest pyOpenSSL would force a newer cryptography, and
# we wouldn't notice if a minimum version couldn't be installed.
test-lowest: venv-uv ## Run the quick and slow tests with the oldest supported dependencies
	@$(OLD)/bin/python -c "" 2> /dev/null || $(PYTHON) -m venv --clear $(OLD)
	@$(COMPILE) --python $(OLD)/bin/python --upgrade --no-deps --resolution lowest \
		--output-file $(OLD)/direct.txt $(RANGES)
	@$(COMPILE) --python $(OLD)/bin/python --upgrade --constraints $(OLD)/direct.txt \
		--output-file $(OLD)/lowest.txt $(RANGES)
	@$(MAKE) test SUBJECTS=tests VENV=$(OLD) CONSTRAINTS=$(OLD)/lowest.txt

##@ Dependencies and packages
.PHONY: constraints dist

# If a pin depends on the platform, it has an environment marker.
constraints: venv-uv ## Regenerate constraints.txt (add ARGS=--upgrade to pin the latest versions)
	@$(COMPILE) --universal --python-version 3.15 --custom-compile-command 'make constraints' \
		--output-file constraints.txt requirements-dev.txt docs/requirements.txt \
		devtools/requirements-dist.txt $(ARGS)

# `build` creates the wheel from the sdist, so a file that is missing from the sdist is also missing
# from the wheel. Delete the .egg-info directory afterwards, because Python would mistake it for an
# installed package. Finally, test the wheel in a new environment that can't import the checkout.
INSTALLED := $(TEMPORARY)/installed
dist: venv-dist ## Build the wheel and the sdist in dist/, and check them
	rm -rf dist *.egg-info
	$(BIN)/python -m build --quiet
	rm -rf *.egg-info
	$(BIN)/twine check --strict dist/*
	$(BIN)/python -m venv --clear $(INSTALLED)
	$(INSTALLED)/bin/pip install --quiet --disable-pip-version-check -c $(CONSTRAINTS) dist/*.whl
	$(CLEAN) $(INSTALLED)/bin/gossipnode --version
	$(CLEAN) GOSSIP_DATA_DIR="$$PWD/$(INSTALLED)/data" \
		$(INSTALLED)/bin/django-admin check --settings gossipnode.settings
	rm -rf $(INSTALLED)

##@ Benchmarks and long-running tests
.PHONY: bench soak prove-convergence prove-state prove-members prove-new-seeds prove-crash prove-replacement prove-upgrade prove-install prove-detector prove-sizes prove-split prove-hostile

# Run the benchmarked nodes in an environment with only the runtime dependencies. Some libraries
# import optional packages if they are installed, so the development tools would increase a node's
# memory use. The target writes docs/benchmarks.md, its chart and docs/internals/benchmarks.md.
PLAIN := .venv-plain
bench: venv-dev serf ## Run the benchmarks and update their pages in docs/ (about 70 minutes)
	@$(MAKE) --no-print-directory venv-runtime PYTHON=$(BIN)/python VENV=$(PLAIN)
	@$(CLEAN) $(BIN)/python -m tests.benchmarks --python $(PLAIN)/bin/python --write docs

SOAK_SECONDS ?= 1200
soak: venv-dev ## Inject faults into eight real nodes for SOAK_SECONDS (options in ARGS)
	@$(CLEAN) $(BIN)/python -m tests.proofs.soak --seconds $(SOAK_SECONDS) $(ARGS)

prove-convergence: venv-dev ## Check that simulated clusters converge, using many random seeds
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_convergence

prove-state: venv-dev ## Check data consistency in 1,000 simulated clusters with injected faults
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_state $(ARGS)

prove-members: venv-dev ## Check the member lists and health reports of 200 large simulated clusters
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_members $(ARGS)

prove-new-seeds: venv-dev ## Run `make prove-state` and `make prove-members` with new random seeds (options in ARGS)
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_new_seeds $(ARGS)

prove-crash: venv-dev ## Test crash recovery by killing nodes at random times
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_crash $(ARGS)

prove-replacement: venv-dev ## Test a rolling replacement of five real nodes with 100,000 keys during writes
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_replacement $(ARGS)

prove-upgrade: venv-dev ## Test rolling upgrades of up to 80 real nodes from the last release during writes
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_upgrade $(ARGS)

# The hosts install a clone of HEAD, so commit your changes first.
# With DEBIAN=trixie, they run Debian 13 without D-Bus.
DEBIAN ?= bookworm
HOSTS := build/hosts/$(DEBIAN)
prove-install: venv-dev git ip debootstrap systemd-nspawn ## Install, break and upgrade hosts with real systemd (as root)
	@test $(HOSTS)/image/etc/pip.conf -nt tests/proofs/install/hosts.sh || \
		{ rm -rf $(HOSTS)/image; sh tests/proofs/install/hosts.sh $(HOSTS) image $(DEBIAN); }
	@$(CLEAN) DEBIAN=$(DEBIAN) $(BIN)/python -m pytest -v -x -p no:schemathesis $(wildcard tests/proofs/install/prove_*.py) $(ARGS)

prove-detector: venv-dev ## Check that hours of packet loss don't cause a live member to be removed
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_detector $(ARGS)

prove-sizes: venv-dev ## Simulate clusters of several sizes
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_sizes $(ARGS)

prove-split: venv-dev ## Simulate a one-hour network partition of 1,000 nodes, and check recovery
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_split $(ARGS)

prove-hostile: venv-dev ## Fuzz the protocol core with mutated frames
	@$(CLEAN) $(BIN)/python -m tests.proofs.prove_hostile $(ARGS)

# Use uv to resolve dependencies, because pip can't resolve for other platforms or select the
# lowest allowed versions. uv has its own virtual environment, because the other environments can't
# be populated until it has resolved their dependencies.
TOOLS := .venv-uv
COMPILE := $(TOOLS)/bin/uv pip compile --quiet --no-annotate
.PHONY: venv-uv
venv-uv:
	@$(TOOLS)/bin/uv --version > /dev/null 2>&1 || { $(PYTHON) -m venv --clear $(TOOLS) && \
		$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check uv; }

# The targets that aren't needed every day. The Makefile includes this file, and defines the
# variables that both use. A line that starts with `##@` is a heading in `make help`.

##@ More tests
.PHONY: test-full test-rest test-quick coverage

ALL := -o testpaths=tests

test-full: venv-dev $(PROGRAMS) $(FETCHED) uwsgi ## Run all tests; as root, install the Debian packages that they need
	@$(PYTEST) $(ALL) $(ARGS)

test-rest: venv-dev $(PROGRAMS) $(FETCHED) uwsgi ## As test-full, but only the tests that make test leaves out
	@$(PYTEST) $(ALL) -m "not quick" $(ARGS)

test-quick: test ## The same as make test

# The report follows failed tests too: measuring slows the nodes down, and takes memory.
coverage: venv-dev ## Report the lines and branches that no test reaches; ARGS are passed to pytest
	@$(BIN)/coverage erase
	@$(subst -m pytest,-m coverage run -m pytest,$(PYTEST)) $(ALL) $(ARGS); status=$$?; \
		$(BIN)/coverage combine --quiet && $(BIN)/coverage report && exit $$status

##@ Other versions of Python and Django
.PHONY: test-lowest test-newest test-django

# With another Python: make test PYTHON=python3.13 VENV=.venv-3.13
OLD := .venv-lowest
# Our lower ends are pinned first, and the other packages must fit them. In one step, the newest
# pyOpenSSL would raise cryptography, and a lower end that cannot be installed would go unnoticed.
test-lowest: venv-uv ## Run all tests that need Python alone, with the lowest versions that we admit
	@$(OLD)/bin/python -c "" 2> /dev/null || $(PYTHON) -m venv --clear $(OLD)
	@$(COMPILE) --python $(OLD)/bin/python --upgrade --no-deps --resolution lowest \
		--output-file $(OLD)/direct.txt $(RANGES)
	@$(COMPILE) --python $(OLD)/bin/python --upgrade --constraints $(OLD)/direct.txt \
		--output-file $(OLD)/lowest.txt $(RANGES)
	@$(MAKE) test SUBJECTS=tests VENV=$(OLD) CONSTRAINTS=$(OLD)/lowest.txt

NEWEST_PYTHON ?= python3.15
test-newest: ## Run the same with the newest Python and Django that we support
	@$(MAKE) test SUBJECTS=tests PYTHON=$(NEWEST_PYTHON) VENV=.venv-newest

# Each combination of Python and Django has its own environment. uv keeps the versions that it finds
# in its output file, so only Django and the packages that conflict with it differ from
# constraints.txt.
PYTHON_VERSION = $(shell $(PYTHON) -c 'import sys; print("%d.%d" % sys.version_info[:2])')
COMBINATION = .venv-python$(PYTHON_VERSION)-django$(DJANGO)
test-django: venv-uv ## Run the quick tests with other versions, such as PYTHON=python3.13 DJANGO=6.0
	$(if $(DJANGO),,$(error Choose a version of Django, as in: make test-django DJANGO=5.2))
	$(if $(PYTHON_VERSION),,$(error $(PYTHON) is not a working Python))
	@$(COMBINATION)/bin/python -c "" 2> /dev/null || $(PYTHON) -m venv --clear $(COMBINATION)
	@echo "Django==$(DJANGO).*" > $(COMBINATION)/django.txt
	@cp constraints.txt $(COMBINATION)/constraints.txt
	@$(COMPILE) --python $(COMBINATION)/bin/python --constraints $(COMBINATION)/django.txt \
		--output-file $(COMBINATION)/constraints.txt requirements-dev.txt
	@$(MAKE) test VENV=$(COMBINATION) CONSTRAINTS=$(COMBINATION)/constraints.txt

##@ Dependencies and packages
.PHONY: constraints dist

# One file serves every Python: where their versions differ, a line names its Python.
constraints: venv-uv ## Fit constraints.txt to the requirements; ARGS=--upgrade takes the newest versions
	@$(COMPILE) --universal --python-version 3.11 --custom-compile-command 'make constraints' \
		--output-file constraints.txt requirements-dev.txt docs/requirements.txt \
		devtools/requirements-dist.txt $(ARGS)

# `build` makes the wheel from the sdist, so a file that the sdist omits is also missing from the
# wheel. Remove the metadata that it leaves in the checkout, because Python would mistake that for an
# installed package. The last commands use the wheel in an environment that can't import the checkout.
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

##@ Long runs
.PHONY: bench soak prove-convergence prove-state prove-members prove-new-seeds prove-crash prove-replacement prove-upgrade prove-detector prove-sizes prove-split prove-hostile

# The nodes run in a plain installation. Libraries import optional packages that they find, so a
# node takes more memory beside the tools for development.
PLAIN := .venv-plain
bench: venv-dev serf ## Measure for about 90 minutes, and write docs/benchmarks.md, its chart and docs/internals/benchmarks.md
	@$(MAKE) --no-print-directory venv-runtime PYTHON=$(BIN)/python VENV=$(PLAIN)
	@$(CLEAN) $(BIN)/python -m tests.long.benchmarks --python $(PLAIN)/bin/python --write docs

SOAK_SECONDS ?= 1200
soak: venv-dev ## Break eight real nodes on purpose for SOAK_SECONDS; ARGS are passed on
	@$(CLEAN) $(BIN)/python -m tests.long.soak --seconds $(SOAK_SECONDS) $(ARGS)

prove-convergence: venv-dev ## Run the long simulations
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_convergence

prove-state: venv-dev ## Judge 1,000 simulated clusters with all kinds of faults by what clients saw
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_state $(ARGS)

prove-members: venv-dev ## Judge the member lists and the health of 200 large simulated clusters
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_members $(ARGS)

prove-new-seeds: venv-dev ## Run prove-state and prove-members on random seeds; ARGS are passed on
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_new_seeds $(ARGS)

prove-crash: venv-dev ## Kill nodes at random instants
	@$(CLEAN) $(BIN)/python -m tests.long.crash.prove_crash $(ARGS)

prove-replacement: venv-dev ## Replace five real nodes with 100,000 keys one by one, under writes
	@$(CLEAN) $(BIN)/python -m tests.long.replacement.prove_replacement $(ARGS)

prove-upgrade: venv-dev ## Upgrade up to eighty real nodes of earlier releases one by one, under writes
	@$(CLEAN) $(BIN)/python -m tests.compatibility.interop.prove_upgrade $(ARGS)

prove-detector: venv-dev ## Check that hours of packet loss remove no living member
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_detector $(ARGS)

prove-sizes: venv-dev ## Simulate clusters of several sizes
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_sizes $(ARGS)

prove-split: venv-dev ## Cut a cluster of a thousand nodes in two for an hour, and heal it
	@$(CLEAN) $(BIN)/python -m tests.simulation.prove_split $(ARGS)

prove-hostile: venv-dev ## Send mutated frames to the core
	@$(CLEAN) $(BIN)/python -m tests.gossip.core.property.prove_hostile $(ARGS)

# uv chooses versions, which pip cannot do for other Pythons or for the lower ends of ranges. It has
# an environment of its own, because the others cannot be made before it has chosen.
TOOLS := .venv-uv
COMPILE := $(TOOLS)/bin/uv pip compile --quiet --no-annotate
.PHONY: venv-uv
venv-uv:
	@$(TOOLS)/bin/uv --version > /dev/null 2>&1 || { $(PYTHON) -m venv --clear $(TOOLS) && \
		$(TOOLS)/bin/python -m pip install --quiet --disable-pip-version-check uv; }

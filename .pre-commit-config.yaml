# These hooks run ruff on the files that you commit. pre-commit installs ruff from PyPI into a
# separate environment, so keep the version here in sync with requirements-dev.txt.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: ruff check --fix --force-exclude
        types_or: [python, pyi, pyproject]
        language: python
        additional_dependencies: &ruff [ruff==0.17.9]
        # These are the paths that `make check` lints. Apps that you add aren't included.
        files: &linted ^((gossip|gossipnode|devtools|docs|tests)/|manage\.py$|pyproject\.toml$|[^/]+\.md$)
        require_serial: true
      - id: ruff-format
        name: ruff format
        entry: ruff format --force-exclude
        types_or: [python, pyi, markdown]
        language: python
        additional_dependencies: *ruff
        files: *linted
        require_serial: true

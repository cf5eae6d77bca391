"""Checks that the CI workflow and the pre-commit hooks agree with the rest of the project."""

import pytest
import yaml

from tests.proofs import prove_new_seeds
from tests.repository.declared_versions import pinned
from tests.support.proofs.git_revision import ROOT


def test_pre_commit_uses_same_ruff_version_as_make_check() -> None:
    [repository] = yaml.safe_load((ROOT / ".pre-commit-config.yaml").read_text())["repos"]
    installed = {name for hook in repository["hooks"] for name in hook["additional_dependencies"]}
    assert installed == {f"ruff=={pinned()['ruff']}"}


# The script reads the revision from Git.
@pytest.mark.full
def test_simulation_script_fails_and_prints_rerun_command_if_seed_times_out(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(prove_new_seeds, "TIME_LIMIT", 0)
    assert prove_new_seeds.main(["--state", "1", "--members", "0"]) == 1
    lines = capsys.readouterr().out.splitlines()
    seed = lines[1].split()[1]
    assert "1 of 1 seeds failed" in lines
    assert lines[-1] == f'make prove-state ARGS="--seed {seed}"'

"""A scaled-down run of `prove_replacement`, with fewer nodes and keys."""

from pathlib import Path

from tests.proofs.replacement_trial import Replacement


def test_replacing_nodes_with_empty_ones_never_loses_keys_or_reports_them_missing(
    tmp_path: Path,
) -> None:
    trial = Replacement(tmp_path, 1, size=2, keys=20_000)
    assert trial.run() == []
    assert trial.written > 0 < trial.reads

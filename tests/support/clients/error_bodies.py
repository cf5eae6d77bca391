"""Builds the expected body of an HTTP error, so that tests needn't repeat the wording of hints."""

from gossip.texts.http_errors import REASONS


def error_body(
    message: str, reason: str, effect: str = "none", **fields: object
) -> dict[str, object]:
    """Return the JSON object of an error with this message, reason, effect and further fields."""
    codes = {"reason": reason, "effect": effect, "hint": REASONS[reason].hint}
    return {"success": False, "message": message, **fields, **codes}

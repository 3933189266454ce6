"""The runner of the lab's tests."""

from pathlib import Path

LAB = Path(__file__).resolve().parent.parent
CHECKOUT = LAB.parent.parent


class UsageError(Exception):
    """A mistake in the command or in a file. Nothing has run."""

"""The release version. It has its own module so that importing it can't cause an import cycle."""

__version__ = "0.16.0"

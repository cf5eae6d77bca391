"""Tools for those who work on gossipnode. They are not installed with it."""

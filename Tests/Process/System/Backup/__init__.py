"""Snapshots, continuous backup and undo."""

"""Data directories, disks, damage and repair."""

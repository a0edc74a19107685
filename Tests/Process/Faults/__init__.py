"""Faults on real processes, recorded client histories, and a checker of what clients were promised."""

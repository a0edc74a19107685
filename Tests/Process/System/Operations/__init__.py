"""Starts, exits, metrics and diagnosis."""

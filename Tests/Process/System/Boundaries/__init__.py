"""Extreme values and malformed input."""

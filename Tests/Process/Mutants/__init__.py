"""Measures how many small bugs in the code that guards data and access the tests catch. See docs/testing.md#slips."""

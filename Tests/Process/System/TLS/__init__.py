"""Certificates on the client and peer ports."""

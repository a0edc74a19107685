"""Failover, leadership and membership."""

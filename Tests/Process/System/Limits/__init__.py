"""Overload, fairness and quotas."""

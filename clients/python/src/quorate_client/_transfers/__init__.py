"""Transfers: payments that a relayer builds, broadcasts and tracks."""

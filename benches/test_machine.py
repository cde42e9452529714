"""Tests the ports that the benchmarks give to their services."""

import unittest
from pathlib import Path

import machine


class FreePort(unittest.TestCase):
    def test_nothing_else_is_given_the_same_port(self) -> None:
        first_ephemeral = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
        ports = {machine.free_port() for _ in range(500)}
        self.assertEqual(len(ports), 500)
        self.assertLess(max(ports), first_ephemeral)

"""The parts of sequence_differential.py."""

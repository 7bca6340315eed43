"""The parts of `releases/compare`."""

"""Tells growth from noise. A buffer or a cache fills once, whereas a leak raises a figure in every batch of rounds."""

import itertools

# Half of the smallest leak that can be seen, in each round. The heap's buffers come and go by kilobytes,
# and each removed member stays in the membership.
ALLOWANCE = {"blocks": 0.5, "heap bytes": 2048, "stack bytes": 8, "descriptors": 0, "threads": 0, "mappings": 0, "files": 0}
# Pools of connections between the members fill slowly, the number of files in the backup varies,
# and the first snapshot between members starts a thread.
NOISE = {"blocks": 300, "heap bytes": 256 << 10, "stack bytes": 64 << 10, "descriptors": 12, "threads": 1, "mappings": 4, "files": 3}


def combined(choose, measurements):
    return {key: choose(each[key] for each in measurements) for key in measurements[0]}


def growing(measurements, rounds):
    """Returns the series of each figure that has grown between all measurements, which are `rounds` apart."""
    found = {}
    for name, kind in measurements[0]:
        series = [each[name, kind] for each in measurements]
        if all(later - earlier > ALLOWANCE[kind] * rounds for earlier, later in itertools.pairwise(series)):
            found[name, kind] = series
    return found


def risen(earlier, later):
    """Returns the figures that differ by more than noise. Between the first half and the end of a long run, this also finds
    what grows in steps, such as an array that doubles."""
    return {key: (figure, later[key]) for key, figure in earlier.items() if later[key] - figure > NOISE[key[1]]}


def expect_level(do_round, measure, rounds):
    """Runs batches of rounds until each figure has stayed level for one of them. The first batch only warms up."""
    measurements = []
    for _ in range(7):
        for _ in range(rounds):
            do_round()
        measurements.append(measure())
        if not growing(measurements, rounds):
            return
    raise AssertionError(f"these grow with every {rounds} rounds: {growing(measurements, rounds)}")

"""What the suites that compare Apus with etcd share. A seed does not fix the timing, so they repeat and count."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed

# The verdict for a case in which Apus fares worse only as the manual says it does.
EXCEPTION = "stated exception"


class Contest:
    """Runs both servers at the same time, so that a busy machine affects them alike, and repeats both if Apus fails.

    `run(kind)` returns an outcome. `failures(etcd, apus)` takes two outcomes, and returns the subjects, such as clients,
    that count against each. Apus loses a subject if it fails in at least `margin` more rounds than etcd.

    That excuses only bad timing. `wrong(etcd, apus)` returns the subjects to which Apus has given a wrong result,
    and Apus loses those at once."""

    def __init__(self, run, failures, wrong, reference="etcd35", rounds=3, margin=1):
        self.outcomes, self.etcd, self.apus = [], Counter(), Counter()
        for remaining in reversed(range(rounds)):
            with ThreadPoolExecutor() as pair:
                # Apus comes first, so that an error in etcd's run cannot hide its crash.
                self.outcomes.append(tuple(pair.map(run, ["apus", reference]))[::-1])
            for counts, subjects in zip((self.etcd, self.apus), failures(*self.outcomes[-1]), strict=True):
                counts.update(set(subjects))
            self.lost = sorted(wrong(*self.outcomes[-1]))
            if self.lost:
                break
            excess = {subject: count - self.etcd[subject] for subject, count in self.apus.items()}
            self.lost = sorted(subject for subject, count in excess.items() if count >= margin)
            is_clear = any(excess[subject] > remaining for subject in self.lost)
            if is_clear or all(count + remaining < margin for count in excess.values()):
                break

    def score(self, subject):
        return f"of {len(self.outcomes)} rounds, Apus fails {self.apus[subject]} and etcd {self.etcd[subject]}"


def seeds(text):
    """Parses a number, or FIRST..LAST."""
    first, _, last = text.partition("..")
    if not (numbers := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return numbers


def tally(compare, cases, jobs):
    """Calls `compare` for each case, which returns a verdict and a text. Prints the texts, and counts the verdicts."""
    verdicts, pool = Counter(), ThreadPoolExecutor(jobs)
    try:
        for job in as_completed([pool.submit(compare, case) for case in cases]):
            verdict, text = job.result()
            verdicts[verdict] += 1
            print(text, end="", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    return verdicts

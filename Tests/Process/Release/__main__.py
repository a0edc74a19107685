import os
import sys

from kit import ROOT

from .catalogue import parts
from .command import main

sys.exit(main(sys.argv[1:], ROOT, parts, cores=len(os.sched_getaffinity(0))))

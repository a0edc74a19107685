"""What the tests with real processes and the benchmarks share. docs/testing.md#the-kit lists the main modules."""

from .channels import open_channel
from .cluster import Cluster
from .crashes import Crashed
from .disks import fill_disk, folder_in_memory
from .member import ALL_MEMBERS, Member
from .paths import APUSCTL, APUSUTL, BUILD, ETCD_BIN, ETCDCTL, ETCDUTL, PATH, PROGRAMS, RELEASES, ROOT, UNPACKED
from .ports import free_ports
from .waiting import TimedOut, poll, until
from .writer import Background, Writer

"""Data directories move between kernels with different page sizes, as arm64 has them."""

import mmap
import subprocess

import pytest
from kit import APUSUTL, Cluster
from kit.damaged_members import get

# Apus and LMDB ask the C library for the size.
LARGE_PAGES = """#include <unistd.h>
long __sysconf(int name);
int getpagesize(void) { return 65536; }
long sysconf(int name) { return name == _SC_PAGESIZE ? getpagesize() : __sysconf(name); }
"""


@pytest.mark.parametrize("is_written_large", [False, True])
def test_a_small_store_opens_and_is_checked_with_another_page_size(tmp_path, is_written_large):
    library = tmp_path / "pages.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, "-xc", "-"], input=LARGE_PAGES, text=True, check=True)
    large = ["env", f"LD_PRELOAD={library}"]
    cluster = Cluster(["apus"])
    (member,) = cluster.members
    cluster.prefix = large if is_written_large else []
    with cluster:
        cluster.ctl("put", "key", "survivor", check=True)
        member.stop()
        assert int.from_bytes(member.store_tree.read_bytes()[40:44], "little") == (32768 if is_written_large else min(mmap.PAGESIZE, 32768))
        cluster.prefix = [] if is_written_large else large
        member.start().wait_ready()
        assert get(member, "key") == "survivor"
        member.stop()
        with member.store_tree.open("r+b") as tree:
            tree.write(bytes(152))
        done = subprocess.run([*cluster.prefix, APUSUTL, "check", member.data], capture_output=True, text=True, check=False)
        # Without the first meta page, the second one must still be found.
        assert "page 0 at offset 0" in done.stdout + done.stderr
        assert "page 1 at" not in done.stdout + done.stderr

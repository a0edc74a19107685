import Testing

@testable import ApusActors

@Test func processorsOfAContainersQuota() {
  let quotas = ["max 100000\n", "450000 100000\n", "50000 100000\n", ""]
  let limits = quotas.map { quota in
    let files = ["/proc/self/cgroup": "0::/pod/member\n", "/sys/fs/cgroup/pod/cpu.max": quota]
    return Processors.cgroupLimit { files[$0] }
  }
  #expect(limits == [nil, 4, 1, nil])
  for (time, limit) in [("300000\n", 3), ("-1\n", nil)] {
    let version1 = [
      "/proc/self/cgroup": "4:cpu,cpuacct:/docker/1\n",
      "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": time,
      "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
    ]
    #expect(Processors.cgroupLimit { version1[$0] } == limit)
  }
}

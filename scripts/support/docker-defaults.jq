# Turns the output of `runc spec` into the container of scripts/unstable, which is restricted like one of `docker run --init`.
# runc's default mounts are already Docker's, including a /dev/shm that has 64 MiB and is noexec.

# The source is oci/caps/defaults.go in Docker's code.
("CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE"
  | split(" ") | map("CAP_" + .)) as $capabilities
| .root = {path: ($folder + "/root")}
| .mounts += [{source: ($folder + "/checkout"), destination: "/checkout", options: ["bind"]}]
| .mounts += [env.APUS_MOUNTS // "" | split(":")[] | {source: ., destination: ., options: ["bind", "ro"]}]
| .linux.namespaces |= map(select(.type != "network"))
| .process += {
    args: ["tini", "-g", "--", "bash", "-c", $command],
    cwd: "/checkout",
    terminal: false,
    noNewPrivileges: false,
    rlimits: [{type: "RLIMIT_NOFILE", soft: $files, hard: $files}],
    capabilities: {bounding: $capabilities, effective: $capabilities, permitted: $capabilities},
    env: (["PATH=/usr/sbin:/usr/bin", "HOME=/root"]
      + [env | to_entries[] | select(.key | test("^(APUS_|PIP_)|_proxy$"; "i")) | .key + "=" + .value])
  }
# Docker's profile makes some rules depend on capabilities and architectures, which runc does not understand.
| .linux.seccomp = ($profile[0] | {
    defaultAction,
    # For these, runc answers system calls that are newer than the profile with ENOSYS, so that glibc uses older ones.
    architectures: ["SCMP_ARCH_X86_64", "SCMP_ARCH_AARCH64"],
    syscalls: .syscalls | map(
      select(all(.includes.caps[]?; IN($capabilities[])) and (.includes.arches // [$architecture] | index($architecture)))
      | select(any(.excludes.caps[]?, .excludes.arches[]?; IN($capabilities[], $architecture)) | not)
      | {names, action, args, errnoRet})
  })

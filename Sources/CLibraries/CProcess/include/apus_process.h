// Kernel calls about processes that Swift's Glibc module does not offer.
#pragma once
#include <stdint.h>
#include <sys/types.h>

/// `PR_SET_PDEATHSIG`. Returns 0, or -1 and sets errno.
int apus_set_parent_death_signal(int number);

/// `PR_GET_PDEATHSIG` of the calling thread; 0 if there is none.
int apus_parent_death_signal(void);

/// `PR_SET_CHILD_SUBREAPER`. Returns 0, or -1 and sets errno.
int apus_become_subreaper(void);

/// Starts a program that the kernel kills when the calling thread ends, with no signal blocked. The caller must have no
/// signal handlers. `group` is the process group to join; 0 stays in the caller's. Returns 0 or an errno.
int apus_spawn_tethered(pid_t *pid, char *const arguments[], pid_t group);

/// Starts a child in that process group which only exits at SIGINT or SIGTERM, or with the calling thread. The caller must
/// have blocked both signals. Returns its ID, or -1.
pid_t apus_fork_witness(pid_t group);

/// The inode of the TCP socket with these ends; 0 if no process has it open, or after an error.
uint32_t apus_socket_inode(
    const char *local, uint16_t local_port, const char *remote, uint16_t remote_port);

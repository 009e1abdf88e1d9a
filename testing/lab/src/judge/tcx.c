// usage: tcx DEVICE ingress|egress
// Appends a BPF program that counts packets to the hook, and prints its count again and again.
#include <err.h>
#include <linux/bpf.h>
#include <net/if.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

// Headers before Linux 6.6 lack these.
enum { HOOK_INGRESS = 46, HOOK_EGRESS = 47, NEXT_PROGRAM = -1 };

// The kernel wants zeros in all fields that a command does not use.
static union bpf_attr request;

static int submit(enum bpf_cmd command) {
    int result = syscall(SYS_bpf, command, &request, sizeof request);
    if (result < 0)
        err(1, "bpf command %d", command);
    memset(&request, 0, sizeof request);
    return result;
}

int main(int count, char **words) {
    if (count != 3)
        errx(2, "expected a device and a direction");
    uint32_t key = 0;
    uint64_t packets = 0;

    request.map_type = BPF_MAP_TYPE_ARRAY;
    request.key_size = sizeof key;
    request.value_size = sizeof packets;
    request.max_entries = 1;
    int map = submit(BPF_MAP_CREATE);

    struct bpf_insn code[] = {
        {.code = BPF_LD | BPF_DW | BPF_IMM, .dst_reg = 1, .src_reg = BPF_PSEUDO_MAP_VALUE, .imm = map},
        {0},
        {.code = BPF_ALU64 | BPF_MOV | BPF_K, .dst_reg = 2, .imm = 1},
        {.code = BPF_STX | BPF_DW | BPF_ATOMIC, .dst_reg = 1, .src_reg = 2, .imm = BPF_ADD},
        {.code = BPF_ALU64 | BPF_MOV | BPF_K, .dst_reg = 0, .imm = NEXT_PROGRAM},
        {.code = BPF_JMP | BPF_EXIT},
    };
    request.prog_type = BPF_PROG_TYPE_SCHED_CLS;
    request.insns = (uintptr_t)code;
    request.insn_cnt = sizeof code / sizeof *code;
    request.license = (uintptr_t)"Apache-2.0";
    int program = submit(BPF_PROG_LOAD);

    request.link_create.prog_fd = program;
    request.link_create.target_ifindex = if_nametoindex(words[1]);
    request.link_create.attach_type = strcmp(words[2], "ingress") ? HOOK_EGRESS : HOOK_INGRESS;
    submit(BPF_LINK_CREATE);

    for (;; usleep(20000)) {
        request.map_fd = map;
        request.key = (uintptr_t)&key;
        request.value = (uintptr_t)&packets;
        submit(BPF_MAP_LOOKUP_ELEM);
        dprintf(STDOUT_FILENO, "%ju\n", (uintmax_t)packets);
    }
}

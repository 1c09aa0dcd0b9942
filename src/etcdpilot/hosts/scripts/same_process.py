"""Lets a script confirm that one process ran before and after a probe.

A process that exits loses its arguments and descriptors before it leaves /proc. Every comparison
with them then fails, which says nothing about the member.
"""

# life_of PID: sets `life` to the start of the process, in ticks of 10 ms since the boot. It is
# empty, and the call fails, if the process is gone or has the kernel's flag PF_EXITING.
# still_runs PID LIFE: whether this is still that process. Neither starts a program.
SAME_PROCESS = r"""
life_of() {
    { read -r life <"/proc/$1/stat"; } 2>/dev/null || life=''
    # shellcheck disable=SC2086 # it splits the fields
    set -- ${life##*) }
    life=''
    [ $# -ge 20 ] && [ $(($7 & 4)) = 0 ] && life=${20}
}
still_runs() { life_of "$1" && [ "$life" = "$2" ]; }
"""

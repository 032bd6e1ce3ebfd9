package confd

import "syscall"

const ipv6RecvPktinfo = 61 // IPV6_RECVPKTINFO, which package syscall lacks here

func ctimeOf(st *syscall.Stat_t) int64 { return st.Ctimespec.Nano() }

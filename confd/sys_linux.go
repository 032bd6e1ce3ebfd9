package confd

import "syscall"

const ipv6RecvPktinfo = syscall.IPV6_RECVPKTINFO

func ctimeOf(st *syscall.Stat_t) int64 { return st.Ctim.Nano() }

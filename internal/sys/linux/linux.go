//go:build linux

package linux

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ChangeTime returns a file's ctime.
func ChangeTime(st *syscall.Stat_t) time.Time { return time.Unix(st.Ctim.Unix()) }

// BlockSize returns the unit of a file system's block counts.
func BlockSize(s *unix.Statfs_t) uint64 { return uint64(max(s.Frsize, 0)) }

// ReadOnly reports whether a file system is mounted read-only.
func ReadOnly(s *unix.Statfs_t) bool { return s.Flags&unix.ST_RDONLY != 0 }

// RenameNew renames a file within a directory, and fails if the new name exists.
func RenameNew(dir int, from, to string) error {
	return unix.Renameat2(dir, from, dir, to, unix.RENAME_NOREPLACE)
}

// OpenEntry returns a descriptor that only names an entry of a directory, even a symbolic link.
func OpenEntry(dir int, name string) (int, error) {
	return unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// ChownEntry sets the owner of a file from OpenEntry.
func ChownEntry(f *os.File, uid, gid int) error {
	return unix.Fchownat(int(f.Fd()), "", uid, gid, unix.AT_EMPTY_PATH)
}

// SetTimes implements futimens(3). No library function sets the times of an open file.
func SetTimes(f *os.File, t time.Time) error {
	ts, err := unix.TimeToTimespec(t)
	if err != nil {
		return err
	}
	times := [2]unix.Timespec{ts, ts}
	_, _, no := unix.Syscall6(unix.SYS_UTIMENSAT, f.Fd(), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0) //nolint:gosec // the array outlives the call
	if no != 0 {
		return no
	}
	return nil
}

// Allocate gives a file size bytes on the disk.
func Allocate(f *os.File, size int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) }

// PunchHole gives the disk's blocks under a part of a file back. That part then reads as zeros.
func PunchHole(f *os.File, offset, length int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}

// MemoryFile returns the descriptor of a new file that needs no disk.
func MemoryFile(name string) (int, error) { return unix.MemfdCreate(name, unix.MFD_CLOEXEC) }

// CloseOnExecFrom marks a descriptor and all higher ones close-on-exec. It needs Linux 5.11.
func CloseOnExecFrom(fd uint) error { return unix.CloseRange(fd, 1<<32-1, unix.CLOSE_RANGE_CLOEXEC) }

// AwaitExit waits until a child has exited, and does not reap it.
func AwaitExit(pid int) {
	for unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
	}
}

// LimitData limits the data segment of a process to some bytes.
func LimitData(pid int, bytes uint64) error {
	return unix.Prlimit(pid, unix.RLIMIT_DATA, &unix.Rlimit{Cur: bytes, Max: bytes}, nil)
}

// StartInCgroup makes a child start in the cgroup that dir has open.
func StartInCgroup(attr *syscall.SysProcAttr, dir *os.File) {
	attr.UseCgroupFD, attr.CgroupFD = true, int(dir.Fd())
}

// DieWithParent makes the kernel kill a child when the thread that started it ends.
func DieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// ScheduleInBatches switches a thread to SCHED_BATCH, and keeps its nice value.
func ScheduleInBatches(tid int) error {
	attr, err := unix.SchedGetAttr(tid, 0)
	if err != nil {
		return err
	}
	attr.Policy = unix.SCHED_BATCH
	return unix.SchedSetAttr(tid, attr, 0)
}

// PeerPID returns the process at the other end of a Unix socket.
func PeerPID(fd int) (int, error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Pid), nil
}

// PeerUID returns the user at the other end of a Unix socket.
func PeerUID(fd int) (uint32, error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return cred.Uid, nil
}

// PeerLoginUID returns the user who has logged in to start the process at the other end of a Unix socket. sudo and su
// do not change it. A process without a login gives the largest number.
func PeerLoginUID(fd int) (uid uint32, _ error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", cred.Pid))
	if err == nil {
		_, err = fmt.Sscan(string(text), &uid)
	}
	return uid, err
}

// SetUserTimeout makes the kernel drop a TCP connection whose data stays unacknowledged for d.
func SetUserTimeout(fd int, d time.Duration) error {
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}

// PeerClosed reports whether a socket's peer has ended its output, or the connection is broken.
func PeerClosed(fd uintptr) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
	return err == nil && n > 0
}

// ReadNow is read(2) on a descriptor that never blocks. Go's scheduler does not learn of the call.
func ReadNow(fd uintptr, p []byte) (int, error) { return transferNow(unix.SYS_READ, fd, p) }

// WriteNow is write(2) in the manner of ReadNow.
func WriteNow(fd uintptr, p []byte) (int, error) { return transferNow(unix.SYS_WRITE, fd, p) }

func transferNow(trap, fd uintptr, p []byte) (int, error) {
	n, _, errno := unix.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p))) //nolint:gosec // as package syscall does it
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// Unacknowledged returns the number of bytes that were written to a TCP socket and that its peer has not confirmed.
// The end of the output counts as one.
func Unacknowledged(fd int) (int, error) { return unix.IoctlGetInt(fd, unix.SIOCOUTQ) }

// These differ between the systems' termios(3).
const (
	GetTermios        = unix.TCGETS // It is the request for ioctl(2).
	DisabledCharacter = 0           // It is _POSIX_VDISABLE.
)

// TerminalFlags is the type of the fields of flags in termios.
type TerminalFlags = uint32

// ForbidNewPrivileges keeps the thread and its later programs from gaining rights by exec.
func ForbidNewPrivileges() error { return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }

// SetFileUser makes the thread use files with the rights of a user. Other threads keep theirs.
func SetFileUser(uid, gid int, groups []int) error {
	return errors.Join(unix.Setgroups(groups), unix.Setfsgid(gid), unix.Setfsuid(uid))
}

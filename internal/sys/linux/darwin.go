//go:build darwin

package linux

import (
	"errors"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func ChangeTime(st *syscall.Stat_t) time.Time { return time.Unix(st.Ctimespec.Unix()) }
func BlockSize(s *unix.Statfs_t) uint64       { return uint64(s.Bsize) }
func ReadOnly(s *unix.Statfs_t) bool          { return s.Flags&unix.MNT_RDONLY != 0 }

func RenameNew(dir int, from, to string) error {
	err := unix.RenameatxNp(dir, from, dir, to, unix.RENAME_EXCL)
	if errors.Is(err, unix.ENOTSUP) {
		return unix.EINVAL // as Linux says it of a file system without this feature
	}
	return err
}

func SetTimes(f *os.File, t time.Time) error {
	tv := unix.NsecToTimeval(t.UnixNano())
	return unix.Futimes(int(f.Fd()), []unix.Timeval{tv, tv})
}

func Allocate(*os.File, int64) error               { return errors.ErrUnsupported }
func PunchHole(*os.File, int64, int64) error       { return errors.ErrUnsupported }
func MemoryFile(string) (int, error)               { return -1, errors.ErrUnsupported }
func CloseOnExecFrom(uint) error                   { return errors.ErrUnsupported }
func AwaitExit(int)                                {}
func LimitData(int, uint64) error                  { return errors.ErrUnsupported }
func StartInCgroup(*syscall.SysProcAttr, *os.File) {}
func DieWithParent(*syscall.SysProcAttr)           {}
func ScheduleInBatches(int) error                  { return errors.ErrUnsupported }
func PeerPID(int) (int, error)                     { return 0, errors.ErrUnsupported }
func PeerUID(int) (uint32, error)                  { return 0, errors.ErrUnsupported }
func PeerLoginUID(int) (uint32, error)             { return 0, errors.ErrUnsupported }
func SetUserTimeout(int, time.Duration) error      { return errors.ErrUnsupported }

func SyncQuietFileSystem(*os.File) bool       { return false }
func WritebackError(*os.File) error           { return errors.ErrUnsupported }
func StartWriteback(*os.File, int64, int64)   {}
func CreateUnnamed(int) (int, error)          { return -1, errors.ErrUnsupported }
func LinkUnnamed(*os.File, int, string) error { return errors.ErrUnsupported }

func OpenEntry(int, string) (int, error) { return -1, errors.ErrUnsupported }

func ChownEntry(*os.File, int, int) error { return errors.ErrUnsupported }

func MountID(int) (uint64, error) { return 0, errors.ErrUnsupported }

func FindSocketOwner(_, _ netip.AddrPort) (uint32, error) { return 0, errors.ErrUnsupported }

func PeerClosed(uintptr) bool { return false }

func ReadNow(fd uintptr, p []byte) (int, error)  { return unix.Read(int(fd), p) }
func WriteNow(fd uintptr, p []byte) (int, error) { return unix.Write(int(fd), p) }

func Unacknowledged(fd int) (int, error) {
	return unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_NWRITE)
}

func ForbidNewPrivileges() error        { return errors.ErrUnsupported }
func SetFileUser(int, int, []int) error { return errors.ErrUnsupported }

const (
	GetTermios        = unix.TIOCGETA
	DisabledCharacter = 0xff
)

type TerminalFlags = uint64

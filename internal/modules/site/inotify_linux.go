package site

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/await"
	"dominion/internal/sys/sockets"
)

// inMask selects the relevant events. A write counts when the file is closed.
const inMask = unix.IN_CREATE | unix.IN_CLOSE_WRITE | unix.IN_ATTRIB | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO |
	unix.IN_DELETE_SELF | unix.IN_MOVE_SELF | unix.IN_ONLYDIR

// listen watches the directory or, if that is missing, its nearest existing ancestor (inotify(7)). It
// returns nil when the watch must move to another directory.
func (s *Set) listen(ctx context.Context, events chan<- struct{}) error {
	if sockets.From(ctx).IsSimulated() {
		return errors.ErrUnsupported // A wait in the kernel would stop the simulated clock.
	}

	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	f := os.NewFile(uintptr(fd), "inotify")
	defer f.Close()
	defer context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Now()) })()
	at := s.dir
	for {
		_, err := unix.InotifyAddWatch(fd, at, inMask)
		if err == nil {
			break
		}
		if at == "/" || !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) {
			return fmt.Errorf("watch %s: %w", at, err)
		}
		at = filepath.Dir(at)
	}
	next := "" // the missing child of at
	if at != s.dir {
		below, err := filepath.Rel(at, s.dir)
		if err != nil {
			return err
		}
		next, _, _ = strings.Cut(below, "/")
		if _, err := os.Lstat(filepath.Join(at, next)); err == nil && next != "" {
			if info, err := os.Stat(filepath.Join(at, next)); err == nil && info.IsDir() {
				return nil // created in the meantime
			}
		}
	} else {
		s.watchPackages(fd)
		await.Notify(events) // covers changes from before the watch
	}
	buf := make([]byte, 64<<10)
	for {
		n, err := f.Read(buf)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("watch %s: %w", at, err)
		}
		changed, moved := parseEvents(buf[:n], next)
		if changed {
			s.watchPackages(fd)
			await.Notify(events)
		}
		if moved || changed && next != "" {
			return nil
		}
	}
}

// watchPackages adds the directories that are Python packages, or may become one, to a watch.
func (s *Set) watchPackages(fd int) {
	walkPackages(s.dir, "", func(below string, f os.DirEntry) {
		if f.IsDir() {
			// Without the watch, the next call or reload finds a change.
			_, _ = unix.InotifyAddWatch(fd, filepath.Join(s.dir, below), inMask)
		}
	})
}

// parseEvents parses inotify events. It reports whether an entry has changed, and whether the directory itself
// was moved or removed. If only is set, just that name counts; otherwise all names but hidden ones do.
func parseEvents(b []byte, only string) (changed, moved bool) {
	for len(b) >= unix.SizeofInotifyEvent {
		mask := binary.NativeEndian.Uint32(b[4:])
		size := min(int(binary.NativeEndian.Uint32(b[12:])), len(b)-unix.SizeofInotifyEvent)
		name := b[unix.SizeofInotifyEvent : unix.SizeofInotifyEvent+size]
		for len(name) > 0 && name[len(name)-1] == 0 {
			name = name[:len(name)-1]
		}
		b = b[unix.SizeofInotifyEvent+size:]
		switch {
		case mask&(unix.IN_DELETE_SELF|unix.IN_MOVE_SELF|unix.IN_IGNORED|unix.IN_UNMOUNT) != 0:
			changed, moved = true, true
		case mask&unix.IN_Q_OVERFLOW != 0:
			changed = true
		case only != "":
			changed = changed || string(name) == only
		default:
			changed = changed || len(name) == 0 || name[0] != '.'
		}
	}
	return changed, moved
}

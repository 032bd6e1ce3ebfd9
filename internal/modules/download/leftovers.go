package download

import (
	"errors"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/place"
	"dominion/internal/text/lazyregexp"
)

// draftLife is the time without a change after which a draft counts as abandoned. In a shared file system, a younger
// one may belong to another machine.
const draftLife = time.Hour

var (
	// releasedPart matches the name of older files with unverified bytes, which lie beside the destination.
	releasedPart = lazyregexp.New(`^\.dominion-copy-[0-9a-f]{16}\.part$`)
	// randomDraft matches the name of a draft with verified bytes, which a killed agent may leave.
	randomDraft = lazyregexp.New(`^\.dominion-[a-z2-7]{26}$`)
)

// RemoveLeftovers removes what interrupted copies have left in a directory. It ignores errors, so that they stop
// no copy.
func RemoveLeftovers(dir *os.Root) { removeLeftovers(dir, time.Now()) }

// RemoveLeftoversOf is RemoveLeftovers for a folder whose names have not been read.
func RemoveLeftoversOf(dir *place.Folder) { removeListed(dir.Root, dir.File(), time.Now()) }

func removeLeftovers(dir *os.Root, now time.Time) {
	list, err := dir.Open(".")
	if err != nil {
		return
	}
	defer list.Close()
	removeListed(dir, list, now)
}

func removeListed(dir *os.Root, list *os.File, now time.Time) {
	for err := error(nil); err == nil; {
		var names []string
		names, err = list.Readdirnames(1024)
		for _, name := range names {
			if strings.HasPrefix(name, place.DraftPrefix) && isAbandoned(dir, name, now) {
				_ = dir.Remove(name)
			}
		}
	}
}

func isAbandoned(dir *os.Root, name string, now time.Time) bool {
	isPart := releasedPart().MatchString(name)
	at, err := place.In(dir, name)
	if err != nil || !isPart && !randomDraft().MatchString(name) {
		return false
	}
	f, _, err := at.File(os.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()

	if isPart { // The writer of a part has locked it.
		return !errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
	}
	var st unix.Stat_t // A draft gets the source's mtime before its rename, so only ctime tells its age.
	return unix.Fstat(int(f.Fd()), &st) == nil && now.Sub(time.Unix(st.Ctim.Unix())) > draftLife
}

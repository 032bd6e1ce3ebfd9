package fetch

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"

	"dominion/internal/modules/copy"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/place"
)

// Limits of what an order says about local files. Each machine receives the sums of all machines.
const (
	maxHave     = 128 << 10 // maxHave counts bytes of the arguments.
	maxStamps   = 500_000   // maxStamps counts the files of all machines.
	sumText     = copy.SumSize * 4 / 3
	haveText    = 40       // haveText is about the length of a machine's text without its name and sums.
	bytesPerSum = 32 << 10 // A group has at least so many bytes on average, for each machine of the fetch.
)

// stamp changes whenever a local file does.
type stamp struct {
	inode         uint64
	size, changed int64
}

func stampOf(info fs.FileInfo) stamp {
	st := info.Sys().(*syscall.Stat_t)
	return stamp{st.Ino, info.Size(), linux.ChangeTime(st).UnixNano()}
}

// localCopy is what earlier fetches have brought from one machine.
type localCopy struct {
	have   string           // have is a copy.Have.
	stamps map[string]stamp // stamps has the files that were read for it, until they arrive again.
}

// HasLocalCopies reports whether an earlier fetch may have written into the directory.
func (f *Writer) HasLocalCopies() bool {
	entries, _ := os.ReadDir(f.dir) // Arguments reports an error.
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return f.hasLocalCopy(e.Name()) })
}

func (f *Writer) hasLocalCopy(machine string) bool {
	dir := path.Join(f.dir, machine)
	_, err := os.Lstat(path.Join(dir, f.As))
	_, isResumed := resumeOf(dir, f.As, f.describeSelection())
	return err == nil || isResumed
}

// ReadLocalCopies reads what is here from some machines, so that Arguments can tell them to leave that out.
func (f *Writer) ReadLocalCopies(ctx context.Context, machines []string) {
	machines = slices.DeleteFunc(slices.Clone(machines), func(name string) bool { return !f.hasLocalCopy(name) })
	f.local = make(map[string]*localCopy)
	room, stamps := maxHave, 0
	for _, machine := range machines {
		if room <= 0 || stamps >= maxStamps {
			return
		}
		if c := f.readLocalCopy(ctx, machine, len(machines)); c != nil {
			f.local[machine] = c
			room -= len(copy.HaveKey(machine)) + len(c.have)
			stamps += len(c.stamps)
		}
	}
}

// readLocalCopy returns nil if the files are cheaper to send than to describe. count is the number of machines.
func (f *Writer) readLocalCopy(ctx context.Context, machine string, count int) *localCopy {
	dir := path.Join(f.dir, machine)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()
	name := path.Join(".", f.As)
	parent, err := root.OpenRoot(path.Dir(name))
	if err != nil {
		return nil
	}
	defer parent.Close()
	top, err := place.In(parent, path.Base(name))
	if err != nil {
		return nil
	}

	var sizes []int64
	f.selection.Visit(ctx, top, ".", func(_ *place.Place, _ string, info fs.FileInfo) {
		if info.IsDir() {
			sizes = append(sizes, 0)
		} else {
			sizes = append(sizes, info.Size())
		}
	})
	have, isWorthIt := planGroups(sizes, count)
	if !isWorthIt {
		return nil
	}

	c := &localCopy{stamps: make(map[string]stamp)}
	have.AddSums(ctx, f.selection, top, func(name string, info fs.FileInfo) {
		if !info.IsDir() {
			c.stamps[name] = stampOf(info)
		}
	})
	have.Sums = have.Sums[:min(len(have.Sums), maxHave/sumText)]
	c.have = have.String()
	return c
}

// planGroups chooses groups whose sums cost about a tenth of a percent of the files, on each link.
func planGroups(sizes []int64, machines int) (have copy.Have, isWorthIt bool) {
	const frame = 128 // Each entry costs about so many bytes besides its content.
	var all, small, smallCount int64
	for _, size := range sizes {
		all += size + frame
	}
	mostSums := max(int64(maxHave/2/machines-haveText)/sumText, 1)
	have = copy.Have{Umask: umask, Large: max(bytesPerSum*int64(machines), all/mostSums)}

	for _, size := range sizes {
		if size < have.Large {
			small += size + frame
			smallCount++
		}
	}
	have.Run = 1
	if smallCount > 0 {
		have.Run = max(have.Large/(small/smallCount), 1)
	}
	return have, all >= max(4<<10, 4*int64(machines)*(haveText+sumText))
}

// checkUnchanged fails if a file that the machine may have left out has changed here since it was read.
func (r *receiver) checkUnchanged() error {
	if r.local == nil {
		return errFrame
	}
	if err := r.openRoot(); err != nil {
		return err
	}
	byFolder := make(map[string][]string)
	for name := range r.local.stamps {
		r.hasExpanded = r.hasExpanded || !r.selection.IsLiteral(name)
		folder := path.Dir(r.name(name))
		byFolder[folder] = append(byFolder[folder], name)
	}
	r.commitReady() // A folder that is still open may have been replaced.
	for _, folder := range slices.Sorted(maps.Keys(byFolder)) {
		if name := r.findChanged(folder, byFolder[folder]); name != "" {
			return fmt.Errorf("%s was changed locally during the fetch", r.name(name))
		}
	}
	return nil
}

// findChanged returns one of a folder's files whose stamp has changed, or "".
func (r *receiver) findChanged(folder string, names []string) string {
	r.holdParent(folder)
	dir, err := r.holdFolder(folder)
	if err != nil {
		return names[0]
	}
	for _, name := range names {
		info, err := dir.Lstat(path.Base(r.name(name)))
		if err != nil || stampOf(info) != r.local.stamps[name] {
			return name
		}
	}
	return ""
}

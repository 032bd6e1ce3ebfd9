package backuparchive

import (
	"archive/tar"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/minion"
	"dominion/internal/minion/agent"
	"dominion/internal/modules/site"
	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/provision/nodescript"
	"dominion/internal/sys/hook"
)

// Names in the state directory that belong to single parts of the overlord.
const (
	keysDir         = "ca"
	provisionDir    = "perceus"
	cacheDir        = "blobs"
	fileJoined      = "joined"
	fileRevocations = "revocations"
	fileLock        = "lock"
	asidePrefix     = statedir.AsidePrefix
)

// maxPlainFile limits a file of the state directory. Among the files for nodes, a larger one counts as a capsule.
const maxPlainFile = 64 << 20

// isOfThisHost reports whether a name in the state directory describes one host or one run, and so is in no archive.
func isOfThisHost(name string) bool {
	return strings.HasPrefix(name, ".") || slices.Contains([]string{
		statedir.Address, "boot_address", "legacy_address", statedir.Socket, fileLock, statedir.Mark,
		statedir.StoreLost, "store.reserve", statedir.Stops, statedir.DamagedStops,
		statedir.Store + "-wal", statedir.Store + "-shm", statedir.Store + "-journal",
		backupstatus.FilePlaces, backupstatus.FileHistory, backupstatus.FileRestoring, statedir.PolicyMark,
		statedir.CacheSections,
	}, name)
}

// agentFiles lists what an archive has of a sub-overlord's agent: the files that make it refuse. With an old journal
// or old timed orders it could run a job again.
func agentFiles() []string {
	return []string{
		statedir.Policy, minion.FileKeptPolicy.Name, agent.FileRevocations.Name, agent.FileRevocations.Name + ".others",
		agent.FileCheckpoints.Name,
	}
}

// mayHoldState reports whether an archive may have this path of the state directory.
func mayHoldState(name string) bool {
	top, below, nested := strings.Cut(name, "/")
	switch top {
	case statedir.Agent:
		return slices.Contains(agentFiles(), below)
	case keysDir:
		return !strings.HasPrefix(below, ".")
	case provisionDir:
		return true
	}
	return !nested && !isOfThisHost(name)
}

// A lister finds the files of an overlord, and notes in the manifest what it leaves out.
type lister struct {
	m        *Manifest
	capsules bool
	nodes    string // It is the directory of node scripts and capsules.
	entries  []entry
}

func (l *lister) leaveOut(path, why string) { l.m.LeftOut = append(l.m.LeftOut, Omission{path, why}) }

// listFiles returns the entries for everything but the store and its checkpoint.
func listFiles(m *Manifest, cfg settings.Config, places backupstatus.Places, capsules bool) ([]entry, error) {
	usual := filepath.Join(m.State, provisionDir)
	l := &lister{m: m, capsules: capsules, nodes: cmp.Or(places.Abs(cfg.Provision.Statedir), usual)}
	if m.Config != "" {
		if err := l.add(entryConfig, m.Config); err != nil {
			return nil, err
		}
	}
	if err := l.addState(); err != nil {
		return nil, err
	}
	for _, p := range namedPaths(cfg, places) {
		if err := l.addOutside(p); err != nil {
			return nil, err
		}
	}
	for _, p := range usualPaths(cfg, m.Config, l.nodes) {
		if _, err := os.Lstat(p); err == nil {
			if err := l.addOutside(p); err != nil {
				return nil, err
			}
		}
	}
	policy := cmp.Or(places.Abs(cfg.Policy), filepath.Join(m.State, statedir.Policy))
	if _, err := os.Stat(policy); err == nil {
		m.Policy = policy
	}
	return l.entries, nil
}

// namedPaths returns the files and folders that the configuration names, each folder before its content.
func namedPaths(cfg settings.Config, places backupstatus.Places) []string {
	paths := []string{cfg.Policy, places.Policy, cfg.Hooks.Dir, cfg.Groups.Dir, cfg.ModulesDir, cfg.Provision.Statedir}
	for _, p := range places.StoreFiles {
		paths = append(paths, p)
	}
	paths = append(paths, slices.DeleteFunc(cfg.Backup.ListKeys(), isPublicKey)...)
	if _, err := os.Stat(places.Abs(cfg.TokenFile)); err == nil { // a used token may be removed
		paths = append(paths, cfg.TokenFile)
	}
	for i := range paths {
		paths[i] = places.Abs(paths[i])
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(p string) bool { return p == "" })
}

// usualPaths returns the folders that count without being named, if they exist. nodes is as in lister.
func usualPaths(cfg settings.Config, config, nodes string) []string {
	paths := []string{
		cmp.Or(cfg.Hooks.Dir, cfg.Root+hook.DefaultDir), cmp.Or(cfg.Groups.Dir, cfg.Root+groupsource.DefaultDir),
		cmp.Or(cfg.ModulesDir, cfg.Root+site.DefaultDir),
	}
	if _, err := os.Lstat(filepath.Join(nodes, nodescript.EtcMark)); err == nil {
		paths = append(paths, cfg.Root+nodescript.EtcDir)
	}
	if config == settings.DefaultConfig {
		for _, unit := range []string{"dominion-overlord.service", "dominion-backup.service", backupstatus.Timer} {
			paths = append(paths, "/etc/systemd/system/"+unit+".d")
		}
	}
	return slices.DeleteFunc(paths, func(p string) bool { return !filepath.IsAbs(p) })
}

// addState adds the state directory. It takes every plain file, so that it cannot miss one that a part has added.
func (l *lister) addState() error {
	all, err := os.ReadDir(l.m.State)
	if err != nil {
		return err
	}
	for _, f := range all {
		name, p := f.Name(), filepath.Join(l.m.State, f.Name())
		if isOfThisHost(name) || name == statedir.Checkpoint || name == statedir.Store && l.m.Store == "" ||
			p == l.m.Config {
			continue
		}
		info, err := os.Stat(p)
		switch {
		case err != nil:
			return err
		case name == statedir.Agent:
			err = l.addAgent(p)
		case name == cacheDir:
			if cached, _ := os.ReadDir(p); len(cached) > 0 {
				l.leaveOut(p, "a cache of copied files")
			}
		case name == keysDir, name == provisionDir && p == l.nodes:
			err = l.add(belowState+name, p)
		case !info.Mode().IsRegular(), strings.HasPrefix(name, statedir.Store), info.Size() > maxPlainFile:
			l.leaveOut(p, "the overlord does not use it")
		default:
			err = l.add(belowState+name, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) addAgent(dir string) error {
	l.leaveOut(dir, "the agent's journal, log, timed orders and recordings; its policy and revocations are included")
	for _, name := range agentFiles() {
		err := l.add(belowState+statedir.Agent+"/"+name, filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// addOutside adds a file or folder under its absolute path.
func (l *lister) addOutside(p string) error {
	p = filepath.Clean(p)
	if l.m.covers(p) || p == l.nodes && p == filepath.Join(l.m.State, provisionDir) {
		return nil
	}
	if _, err := os.Stat(p); errors.Is(err, fs.ErrNotExist) {
		l.leaveOut(p, "the configuration refers to it, but it does not exist")
		return nil
	}
	inner := belowFiles + p[1:] + "/" // an earlier path may lie in this one
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return strings.HasPrefix(e.Name, inner) })
	l.m.Paths = append(slices.DeleteFunc(l.m.Paths, func(q string) bool { return isWithin(q, p) }), p)
	return l.add(belowFiles+p[1:], p)
}

// add adds a file, or a folder with its content. It follows a link at p itself, and keeps those below it as links.
func (l *lister) add(name, p string) error {
	info, err := os.Stat(p)
	if err != nil {
		return err
	}
	return l.addTree(name, p, p, info)
}

func (l *lister) addTree(name, p, top string, info fs.FileInfo) (err error) {
	if why := l.whyLeftOut(name, p, info); why != "" {
		l.leaveOut(p, why)
		return nil
	}
	e := entry{Header: tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}}
	switch {
	case info.Mode().IsRegular():
		e.Typeflag, e.Size, e.path = tar.TypeReg, info.Size(), p
	case info.IsDir():
		e.Typeflag = tar.TypeDir
		l.entries = append(l.entries, e)
		return l.addContent(name, p, top)
	default:
		e.Typeflag = tar.TypeSymlink
		if e.Linkname, err = os.Readlink(p); err != nil {
			return err
		}
		to := e.Linkname
		if !filepath.IsAbs(to) {
			to = filepath.Join(filepath.Dir(p), to)
		}
		if !isWithin(filepath.Clean(to), top) {
			l.leaveOut(to, "only the link "+p+" is included")
		}
	}
	l.entries = append(l.entries, e)
	return nil
}

func (l *lister) addContent(name, dir, top string) error {
	all, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range all {
		below, p := name+"/"+f.Name(), filepath.Join(dir, f.Name())
		stat := os.Lstat
		if inState, ok := strings.CutPrefix(below, belowState); ok && !mayHoldState(inState) {
			continue // a key that is being written
		} else if ok && isWithin(inState, keysDir) {
			stat = os.Stat // a link is no copy of a key
		}
		info, err := stat(p)
		if err == nil {
			err = l.addTree(below, p, top, info)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// whyLeftOut returns the reason why a file or folder does not go into the archive, or "".
func (l *lister) whyLeftOut(name, p string, info fs.FileInfo) string {
	forNodes, isForNodes := strings.CutPrefix(p, l.nodes+"/")
	isChroot, _ := path.Match("vnfs/*/rootfs", forNodes) // the pattern is valid
	switch {
	case info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
		return "it is not a regular file, directory or symbolic link"
	case !isPlainName(name):
		return "its path is too long"
	case p == l.m.State, strings.HasPrefix(info.Name(), scratchPrefix):
		return "it is the overlord's own directory"
	case !isForNodes:
		return ""
	case !l.capsules && (path.Dir(forNodes) == "vnfs" || info.Size() > maxPlainFile):
		return "capsules and other large files for nodes need --capsules"
	case isChroot && info.IsDir():
		return "a backup cannot preserve the file owners and device files of an unpacked root file system"
	}
	return ""
}

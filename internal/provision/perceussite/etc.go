package perceussite

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"dominion/internal/provision/nodefile"
	"dominion/internal/provision/nodescript"
	"dominion/internal/sys/fileop"
)

// explainOwnFile returns "" unless a file in /etc/perceus is one that only the programs of Perceus read.
func explainOwnFile(name string) string {
	switch name {
	case path.Base(MainConfig), path.Base(defaultsConfig):
		return "the overlord does not read it; see the rows of its keys"
	case "ethers", "dnsmasq.conf":
		return "the overlord neither reads nor updates it; dominion boot dhcp-config writes the settings for DHCP"
	case "htpasswd":
		return "the overlord does not serve the web page of Perceus"
	case "Perceus_Include.pm":
		return "no effect: the overlord does not use Perl"
	}
	return ""
}

// PlanEtc decides what to copy of the old master's /etc/perceus. Names are relative to that directory. The plan has no
// files if the directory has only the own files of Perceus, and no script names it. found is false if the site was
// saved without it.
func (s *Site) PlanEtc(in *Inputs) (plan Plan, found bool, err error) {
	dir, _, err := s.resolve(filepath.Join("/", s.root, nodescript.EtcDir))
	if s.root == "" || errors.Is(err, fs.ErrNotExist) {
		return Plan{}, false, nil
	}
	var entries []fs.DirEntry
	if err == nil {
		entries, err = os.ReadDir(dir)
	}
	p := &planner{Site: s, private: true, copied: [][2]string{{dir, "."}}}
	isNeeded := len(in.FindUsers(nodescript.EtcDir)) > 0
	for _, e := range entries {
		if e.Name() == nodescript.EtcRecord || err != nil {
			continue
		}
		if effect := explainOwnFile(e.Name()); effect != "" {
			p.plan.Unused = append(p.plan.Unused, Unused{e.Name(), effect})
		} else {
			isNeeded = true
		}
		err = p.add(e.Name(), filepath.Join(dir, e.Name()), 1)
	}
	if err != nil {
		return Plan{}, false, fmt.Errorf("read the %s of the old master: %w", nodescript.EtcDir, err)
	}
	if !isNeeded {
		return Plan{Unused: p.plan.Unused}, true, nil
	}
	p.plan.Files = append(p.plan.Files, s.linkNewNames(p.plan.Files)...)
	return p.plan, true, nil
}

// linkNewNames returns links by which scripts find the files of nodes and groups under their names in lower case.
func (s *Site) linkNewNames(files []File) (links []File) {
	newNames := make(map[string]string)
	for _, n := range s.Nodes {
		newNames[n.OldName] = n.Name
		newNames[n.OldGroup] = n.Fields[nodefile.Group]
	}
	taken := make(map[string]bool)
	for _, f := range files {
		taken[f.Name] = true
	}
	for _, f := range files {
		dir, old := path.Split(f.Name)
		if name := newNames[old]; name != "" && !taken[dir+name] {
			taken[dir+name] = true
			links = append(links, File{Name: dir + name, Link: old})
		}
	}
	return links
}

// etcRecord is the content of nodescript.EtcRecord: the version of each file that an import has copied.
type etcRecord map[string]string

func versionOf(f File) string {
	if f.From == "" {
		return "->" + f.Link
	}
	return hex.EncodeToString(digest(os.Open(f.From)))
}

// HasLostEtc reports whether the state directory depends on an earlier copy in etc that is gone.
func (t Target) HasLostEtc(etc string) bool {
	return exists(filepath.Join(t.Dir, nodescript.EtcMark)) && !exists(filepath.Join(etc, nodescript.EtcRecord))
}

// CopyEtc copies the files of PlanEtc to etc, and marks the state directory as depending on them. Scripts change and
// remove these files, so each version of a file is copied only once: a request to reinstall a node must not come
// back. stale lists the files of an earlier import that are still in etc, but no longer on the old master.
func (t Target) CopyEtc(ctx context.Context, etc string, files []File) (outcomes []Outcome, stale []string, err error) {
	record := etcRecord{}
	text, err := readStart(filepath.Join(etc, nodescript.EtcRecord))
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	wasCopiedByHand := errors.Is(err, fs.ErrNotExist) && exists(filepath.Join(etc, path.Base(MainConfig)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("read %s in %s: %w", nodescript.EtcRecord, etc, err)
	}
	outcomes, err = Target{Dir: etc, Replace: t.Replace, DryRun: true}.CopyFiles(ctx, files)
	if err != nil {
		return nil, nil, err
	}

	var wanted []File
	updated := etcRecord{}
	for i, f := range files {
		version := versionOf(f)
		switch {
		case outcomes[i] == Same:
		case f.Mode.IsDir():
		case record[f.Name] == version:
			outcomes[i] = Newer
		case f.From != "" && !t.Replace && (wasCopiedByHand || record[f.Name] == notCopied):
			outcomes[i] = Kept
		}
		if outcomes[i] == Copied {
			wanted = append(wanted, f)
		}
		if outcomes[i] == Kept {
			version = notCopied
		}
		if !f.Mode.IsDir() {
			updated[f.Name] = version
		}
	}
	for _, name := range slices.Sorted(maps.Keys(record)) {
		if _, ok := updated[name]; !ok && exists(filepath.Join(etc, name)) {
			stale = append(stale, name)
			updated[name] = record[name]
		}
	}
	if t.DryRun {
		return outcomes, stale, nil
	}
	return outcomes, stale, t.writeEtc(ctx, etc, wanted, updated)
}

// notCopied is the version in an etcRecord of a file that this host had in another state than the old master.
const notCopied = "kept"

// writeEtc writes the mark first and the record last, so that no script runs with half of a first copy.
func (t Target) writeEtc(ctx context.Context, etc string, files []File, record etcRecord) error {
	if err := errors.Join(os.MkdirAll(etc, 0o700), os.MkdirAll(filepath.Join(t.Dir, scripts), 0o700)); err != nil {
		return err
	}
	mark := fileop.File{Name: filepath.Join(t.Dir, nodescript.EtcMark), Mode: 0o600}
	if err := mark.Write([]byte("These scripts run only where they can write to " + etc + ".\n")); err != nil {
		return err
	}
	if _, err := (Target{Dir: etc, Replace: true}).CopyFiles(ctx, files); err != nil {
		return err
	}
	text, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return fileop.File{Name: filepath.Join(etc, nodescript.EtcRecord), Mode: 0o600}.Write(text)
}

package packages

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/module"
)

// maxBroken limits the files in one answer, and maxFileName the bytes of each name.
const (
	maxBroken   = 2000
	maxFileName = 300
)

// VerifyIn is the input of verify.
type VerifyIn struct {
	Pattern string `json:"pattern" doc:"only packages whose names match this glob" default:"*" max:"255"`
}

// Verified is the answer of verify.
type Verified struct {
	Manager  string   `json:"manager" doc:"apt, dnf or zypper; rpm if the machine has none of them"`
	Packages int      `json:"packages" doc:"number of packages checked"`
	Files    []Broken `json:"files" doc:"files that differ from their packages, by package; at most 2000"`
	Cut      int      `json:"cut,omitempty" doc:"number of files omitted from the list"`
}

// Broken is a file that differs from its package's version.
type Broken struct {
	Package  string   `json:"package" doc:"the package"`
	File     string   `json:"file" doc:"the file"`
	Problems []string `json:"problems" doc:"the differences: missing, size, mode, content, device, link, owner, group, time, capabilities. dpkg checks fewer than rpm"`
	Config   bool     `json:"config" doc:"whether it is a configuration file"`
}

// verify checks one package at a time, because the output of dpkg and rpm does not name a file's package.
func (m machine) verify(ctx context.Context, env *module.Env, in VerifyIn) (Verified, error) {
	if _, err := path.Match(in.Pattern, ""); err != nil {
		return Verified{}, call.Errorf(call.Invalid, "pattern %q: %v", in.Pattern, err)
	}
	mgr, all, err := m.known(ctx, env)
	if err != nil {
		return Verified{}, err
	}
	out := Verified{Manager: mgr.name(), Files: []Broken{}}
	all = slices.DeleteFunc(all, func(p Package) bool { ok, _ := path.Match(in.Pattern, p.Name); return !ok || p.removed() })
	all = slices.CompactFunc(all, func(a, b Package) bool { return a.Name == b.Name && a.Arch == b.Arch })
	for _, p := range all {
		text, err := mgr.verify(ctx, p)
		files := parseVerify(text, p.Name)
		if _, differs := process.Status(err); err != nil && (!differs || len(files) == 0) {
			return out, fmt.Errorf("verify %s: %w", p.Name, err)
		}
		out.Packages++
		room := min(len(files), maxBroken-len(out.Files))
		out.Files = append(out.Files, files[:room]...)
		out.Cut += len(files) - room
	}
	return out, nil
}

func (a *aptManager) verify(ctx context.Context, p Package) (string, error) {
	dpkg, err := process.Find("dpkg")
	if err != nil {
		return "", err
	}
	return a.output(ctx, dpkg, "--verify", p.Name+":"+p.Arch)
}

// verdicts maps the letters of rpm(8), which dpkg also uses, to problems. A dot means that the test
// passed, and a question mark that it did not run.
var verdicts = map[rune]string{
	'S': "size", 'M': "mode", '5': "content", 'D': "device", 'L': "link", 'U': "owner", 'G': "group", 'T': "time", 'P': "capabilities",
}

// parseVerify reads lines such as
//
//	S.5....T.  c /etc/x.conf
//	missing     /usr/share/x (Permission denied)
func parseVerify(out, name string) []Broken {
	var files []Broken
	for line := range strings.Lines(out) {
		flags, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		kind, file, ok := strings.Cut(rest, "/")
		if !ok || len(strings.TrimSpace(kind)) > 1 {
			continue
		}
		b := Broken{Package: name, File: "/" + file, Config: strings.TrimSpace(kind) == "c"}
		if flags == "missing" {
			b.Problems = []string{"missing"}
			b.File, _, _ = strings.Cut(b.File, " (")
		} else {
			for _, letter := range flags {
				if v := verdicts[letter]; v != "" {
					b.Problems = append(b.Problems, v)
				}
			}
		}
		if len(b.File) > maxFileName {
			b.File = b.File[:maxFileName] + "…"
		}
		b.File = strings.ToValidUTF8(b.File, "\ufffd")
		if len(b.Problems) > 0 {
			files = append(files, b)
		}
	}
	return files
}

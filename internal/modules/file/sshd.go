package file

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/internal/text/lazyregexp"
)

const (
	matchLine = `(?i)^\s*Match[\s=]`
	dropIns   = "sshd_config.d"
)

var (
	matchPattern = lazyregexp.New(matchLine)
	includeLine  = lazyregexp.New(`(?im)^[ \t]*Include[ \t=]+([^#\r\n]*).*$`)
	commentLines = lazyregexp.New(`(?m)^\s*#.*$`)
)

func isSSHDFile(path string) bool {
	return filepath.Base(path) == "sshd_config" || filepath.Base(filepath.Dir(path)) == dropIns
}

func beginsWithMatch(content []byte) bool {
	return matchPattern().Match(commentLines().ReplaceAll(content, nil))
}

func cutAtMatch(text []byte) []byte {
	start, _ := findLine(text, matchPattern())
	return ended(text[:start], "\n")
}

// checkInForce fails if sshd would not use some lines that are to be in a file with this content. It takes the first
// value of most keywords, and distributions include their own files first. If sshd cannot be asked, that proves nothing.
func (p part) checkInForce(ctx context.Context, content, lines []byte) error {
	if !strings.HasPrefix(p.sshdFile, "/etc/") { // A copy elsewhere is not in force anyway.
		return nil
	}
	config := assembleSSHDConfig(p.sshdFile, content)
	if config == nil {
		return nil
	}
	got := askSSHD(ctx, config)
	if got == nil {
		return nil
	}

	first := includeLine().ReplaceAll(cutAtMatch(lines), nil)
	for _, setting := range askSSHD(ctx, slices.Concat(first, config)) {
		if keyword, _, _ := strings.Cut(setting, " "); !slices.Contains(got, setting) {
			return call.Errorf(call.Failed, "sshd would not use this value of %s, because it reads another one first, "+
				"or does not include this file; nothing was changed; find that line with: grep -ri %[1]s %s",
				keyword, locateSSHDConfig(p.sshdFile)+"*")
		}
	}
	return nil
}

func locateSSHDConfig(path string) string {
	if dir := filepath.Dir(path); filepath.Base(dir) == dropIns {
		return strings.TrimSuffix(dir, ".d")
	}
	return path
}

// assembleSSHDConfig returns sshd's main file as if one of its files had this content, or nil if there is none.
func assembleSSHDConfig(path string, content []byte) []byte {
	main := locateSSHDConfig(path)
	if main == path {
		return content
	}
	text, err := os.ReadFile(main)
	if err != nil {
		return nil
	}

	return includeLine().ReplaceAllFunc(text, func(line []byte) (expanded []byte) {
		for _, pattern := range strings.Fields(string(includeLine().FindSubmatch(line)[1])) {
			if pattern = strings.Trim(pattern, `"`); !filepath.IsAbs(pattern) {
				pattern = filepath.Join(filepath.Dir(main), pattern)
			}
			files, _ := filepath.Glob(pattern) // sshd ignores a pattern without a match too.
			if isIncluded, _ := filepath.Match(pattern, path); isIncluded {
				files = append(files, path)
			}
			for _, file := range slices.Compact(slices.Sorted(slices.Values(files))) {
				if file == path {
					expanded = append(expanded, cutAtMatch(content)...)
				} else {
					expanded = append(expanded, `Include "`+file+"\"\n"...)
				}
			}
		}
		return expanded
	})
}

// askSSHD returns the global settings that a configuration gives, one a line, or nil.
func askSSHD(ctx context.Context, config []byte) []string {
	sshd, err := process.Find("sshd")
	if err != nil {
		return nil
	}
	// Debian has this directory only while sshd runs.
	_ = os.Mkdir("/run/sshd", 0o755) //nolint:gosec // sshd's own unit gives it this mode.

	command := process.Tool(nil, sshd, "-T", "-f", "/dev/stdin")
	command.Stdin = config
	out, err := process.System.Output(ctx, command)
	if err != nil {
		return nil
	}
	return strings.Split(string(bytes.TrimSpace(out)), "\n")
}

package user

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dominion/internal/text/lazyregexp"
)

const maxIncludeDepth = 16 // as in sshd

var (
	keyFileSetting = lazyregexp.New(`(?mi)^[ \t]*(authorizedkeysfile|include|match)[ \t=]+(.*?)(?:[ \t]#.*)?$`)
	// connectionCriterion matches what a Match block can test, apart from the account.
	connectionCriterion = lazyregexp.New(`(?i)\b(address|host|localaddress|localport|rdomain|version)\b`)
)

// namedKeyFiles has every AuthorizedKeysFile in sshd's configuration, whichever logins it applies to. sshd itself
// answers only for one connection, and only if the whole configuration is valid.
type namedKeyFiles struct {
	patterns []string
	// dependsOnConnection reports whether a Match block names files for some addresses or ports.
	dependsOnConnection bool
}

func readNamedKeyFiles() (named namedKeyFiles, _ error) {
	file := "/etc/ssh/sshd_config"
	if _, err := os.Stat(file); err != nil {
		file = "/usr" + file // SUSE keeps its defaults there.
	}
	err := named.readConfig(file, false, 0)
	return named, err
}

// readConfig adds a file of sshd_config(5), and those that it includes. isConditional reports whether the file is
// included only for some connections.
func (n *namedKeyFiles) readConfig(file string, isConditional bool, depth int) error {
	if depth > maxIncludeDepth {
		return fmt.Errorf("%s includes itself", file)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	isInBlock := isConditional
	for _, setting := range keyFileSetting().FindAllStringSubmatch(string(text), -1) {
		values := strings.Fields(strings.NewReplacer(`"`, "", "'", "").Replace(setting[2]))
		switch strings.ToLower(setting[1]) {
		case "match":
			isInBlock = isConditional || connectionCriterion().MatchString(setting[2])
		case "authorizedkeysfile":
			n.patterns = append(n.patterns, values...)
			n.dependsOnConnection = n.dependsOnConnection || isInBlock
		case "include":
			for _, included := range expandIncludes(values) {
				if err := n.readConfig(included, isInBlock, depth+1); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func expandIncludes(patterns []string) (files []string) {
	for _, pattern := range patterns {
		if !filepath.IsAbs(pattern) {
			pattern = "/etc/ssh/" + pattern
		}
		matches, _ := filepath.Glob(pattern) // An invalid pattern matches nothing.
		files = append(files, matches...)
	}
	return files
}

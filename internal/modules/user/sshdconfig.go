package user

import (
	"fmt"
	"path/filepath"
	"strings"

	"dominion/internal/text/lazyregexp"
)

const maxIncludeDepth = 16 // as in sshd

// The keywords of sshd_config(5) that decide which keys are accepted.
const (
	keywordFiles       = "authorizedkeysfile"
	keywordCommand     = "authorizedkeyscommand"
	keywordCommandUser = "authorizedkeyscommanduser"
	keywordAuthorities = "trustedusercakeys"
	keywordRevoked     = "revokedkeys"
)

var (
	configLine = lazyregexp.New(`(?m)^[ \t]*(\w+)[ \t=]+(.*?)(?:[ \t]#.*)?$`)
	configWord = lazyregexp.New(`(?:"[^"]*"|'[^']*'|[^\s"'])+`)
	quotedPart = lazyregexp.New(`"([^"]*)"|'([^']*)'`)
	// connectionCriterion matches what a Match block can test, apart from the account.
	connectionCriterion = lazyregexp.New(`(?i)\b(address|host|localaddress|localport|rdomain|version)\b`)
)

// sshdConfig has every value in sshd's configuration, whichever logins it applies to. sshd itself answers only for one
// connection, and only if the whole configuration is valid.
type sshdConfig struct {
	values map[string][]string // values has the keywords in lower case.
	// dependsOnConnection has the keywords that a Match block sets for some addresses or ports.
	dependsOnConnection map[string]bool
	paths               []string // paths has the files that were read, and the directories of the included ones.
}

func newSSHDConfig() sshdConfig {
	return sshdConfig{values: map[string][]string{}, dependsOnConnection: map[string]bool{}}
}

// readFile adds a file of sshd_config(5), and those that it includes. isConditional reports whether the file is
// included only for some connections.
func (c *sshdConfig) readFile(file string, isConditional bool, depth int) error {
	if depth > maxIncludeDepth {
		return fmt.Errorf("%s includes itself", file)
	}
	c.paths = append(c.paths, file)
	text, err := readAsSSHD(file)
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return c.addText(string(text), isConditional, depth)
}

func (c *sshdConfig) addText(text string, isConditional bool, depth int) error {
	isInBlock := isConditional
	for _, line := range configLine().FindAllStringSubmatch(text, -1) {
		value := strings.TrimSpace(line[2])
		switch keyword := strings.ToLower(line[1]); keyword {
		case "match":
			isInBlock = isConditional || connectionCriterion().MatchString(value)
		case "include":
			for _, included := range c.expandIncludes(splitWords(value)) {
				if err := c.readFile(included, isInBlock, depth+1); err != nil {
					return err
				}
			}
		default:
			c.values[keyword] = append(c.values[keyword], value)
			c.dependsOnConnection[keyword] = c.dependsOnConnection[keyword] || isInBlock
		}
	}
	return nil
}

func (c *sshdConfig) expandIncludes(patterns []string) (files []string) {
	for _, pattern := range patterns {
		if !filepath.IsAbs(pattern) {
			pattern = "/etc/ssh/" + pattern
		}
		c.paths = append(c.paths, filepath.Dir(pattern))
		matches, _ := filepath.Glob(pattern) // An invalid pattern matches nothing.
		files = append(files, matches...)
	}
	return files
}

// splitWords splits values at blanks outside quotes, and removes the quotes.
func splitWords(values ...string) (words []string) {
	for _, word := range configWord().FindAllString(strings.Join(values, " "), -1) {
		words = append(words, quotedPart().ReplaceAllString(word, "$1$2"))
	}
	return words
}

package calls

import (
	"encoding/json"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/policy"
)

var (
	// fileReference matches @FILE, also after the name of a field.
	fileReference = lazyregexp.New(`^(?:\w+=)?@(\S+)$`)
	// misnamedContent matches a word whose name is no field, so that the whole word has become the content.
	misnamedContent = lazyregexp.New(`^(contents|text|line|block|src|source)=.*$`)
)

func isLocalFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.IsDir()
}

// argumentCheck collects the likely mistakes of one call. Its texts show no content, which may be a secret.
type argumentCheck struct {
	method string
	fields map[string]any
	texts  []string
}

// findArgumentMistakes finds arguments that destroy more than they seem to, often after a variable that is not set.
// notes are about those that have a common honest use.
func findArgumentMistakes(method string, args []byte, isFile func(string) bool) (texts, notes []string) {
	c := argumentCheck{method: method}
	if json.Unmarshal(args, &c.fields) != nil {
		return nil, nil
	}

	switch method {
	case "command.run", "command.shell", "command.script":
		c.checkEmpty("user", "it runs as the agent's user, usually root; specify a user")
	case "file.write":
		c.checkEmpty("sha256", "the file is replaced regardless of its current content; specify the digest, or omit "+
			"the field")
		c.checkContent(isFile)
		if c.fields["content"] == "" && !c.isTrue("new") {
			notes = append(notes, "file.write: content is empty, so an existing file loses its content")
		}
	case "file.append", "file.replace":
		c.checkContent(isFile)
	case "file.block":
		c.checkContent(isFile)
		if c.getText("content") == "" && !c.isTrue("absent") {
			c.add("content is empty, so the block's lines are removed; specify content, or absent=true to remove it")
		}
	case "file.download":
		c.checkEmpty("sha256", "the download is not verified; specify the digest, or omit the field")
	case "file.remove":
		c.checkRemovedPath()
	case "package.upgrade":
		c.checkEmpty("names", "it applies to all packages; specify package names, or omit the field")
	case "track.accept":
		c.checkEmpty("paths", "the changes to all files are accepted; specify paths, or omit the field")
	case "process.match":
		for _, field := range []string{"name", "program", "command", "user"} {
			c.checkEmpty(field, "it does not filter the processes; specify a value, or omit the field")
		}
	case "service.stop", "service.disable", "package.remove":
		c.checkAgentStays()
	}
	if policy.TakesGuard(method) {
		c.checkGuard(args)
	}
	return c.texts, notes
}

func (c *argumentCheck) add(text string) { c.texts = append(c.texts, c.method+": "+text) }

func (c *argumentCheck) getText(field string) string {
	text, _ := c.fields[field].(string)
	return text
}

func (c *argumentCheck) isTrue(field string) bool {
	value, _ := c.fields[field].(bool)
	return value
}

// checkEmpty reports a field that was given as an empty text or list.
func (c *argumentCheck) checkEmpty(field, effect string) {
	list, isList := c.fields[field].([]any)
	if c.fields[field] == "" || isList && len(list) == 0 {
		c.add(field + " is empty, so " + effect)
	}
}

// checkContent reports content that was meant to name a file or a field.
func (c *argumentCheck) checkContent(isFile func(string) bool) {
	content := c.getText("content")
	if c.method == "file.append" {
		content = strings.TrimSuffix(content, "\n") // The client has added it.
	}
	hasAnsibleName := strings.HasPrefix(content, "line=") || strings.HasPrefix(content, "block=")
	mayBeMisnamed := c.method == "file.write" || hasAnsibleName // Lines often are KEY=VALUE.
	if content == "-" {
		c.add("the content is a dash, and not your standard input; use content=@-")
	} else if m := fileReference().FindStringSubmatch(content); m != nil && (m[1] == "-" || isFile(m[1])) {
		c.add("the content is the name of a local file, and that file is not read; " +
			"pass content=@FILE as an argument of dominion call, or copy the file")
	} else if m := misnamedContent().FindStringSubmatch(content); m != nil && mayBeMisnamed {
		c.add(fmt.Sprintf("%s is not a field, so the text %q is written to the file too; use content=TEXT or "+
			"content=@FILE",
			m[1], m[1]+"="))
	}
}

// checkRemovedPath reports a tree whose path lacks a part, as /srv/$APP does without the variable.
func (c *argumentCheck) checkRemovedPath() {
	name := c.getText("path")
	if c.isTrue("recursive") && (strings.HasSuffix(name, "/") || strings.Contains(name, "//")) {
		c.add(fmt.Sprintf("a part of the path %q is empty, so %s is removed with all its contents; complete the "+
			"path, or remove the extra slash", name, shellword.Quote(path.Clean(name))))
	}
}

// checkAgentStays reports a call after which no order reaches the machine.
func (c *argumentCheck) checkAgentStays() {
	packages, _ := c.fields["names"].([]any)
	isAgent := strings.TrimSuffix(c.getText("name"), ".service") == "dominion-minion"
	if isAgent || slices.Contains(packages, any("dominion")) {
		c.add("this stops the agent, and no order can start it again; to restart it, call service.restart; to block " +
			"changes, see: dominion maintenance --help")
	}
}

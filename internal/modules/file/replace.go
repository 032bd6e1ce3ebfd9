package file

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/work/callargs"
	"dominion/module"
)

const replaceDoc = "Replaces each whole line that matches a pattern. It fails if no line matches and the new line is " +
	"not in the file, unless add is set."

type replaceIn struct {
	Path    string `json:"path" doc:"absolute path of the file" required:"true" max:"4095"`
	Pattern string `json:"pattern" doc:"regular expression (RE2) that is searched for in each line, such as ^#?Port\\s" required:"true" min:"1" max:"1024"`
	Content string `json:"content" doc:"the whole new line, as literal text" required:"true" min:"1" max:"65536" secret:"true"`
	Add     bool   `json:"add" doc:"if no line matches, add the new line; a missing file is created"`
	Position
	Access
	Show
	Creation
	callargs.Guard
}

func replaceLines(ctx context.Context, env *module.Env, in replaceIn) (Result, error) {
	pattern, line, err := in.parse()
	if err != nil {
		return Result{}, err
	}
	e, err := begin(ctx, in.Path)
	if err != nil {
		return Result{}, err
	}
	defer e.close()
	if e.old == nil && !in.Add {
		return Result{}, call.Errorf(call.Failed, "%s does not exist; to create it, set add=true", e.place.Path())
	}
	d, err := in.Access.resolve(ctx, env)
	if err != nil {
		return Result{}, err
	}
	if d, err = in.chooseMode(ctx, e, d); err != nil {
		return Result{}, err
	}

	old, err := e.text(ctx)
	if err != nil {
		return Result{}, err
	}
	part, err := in.findPart(e.place.Path(), old, line)
	if err != nil {
		return Result{}, err
	}
	var replaced int
	if part.body, replaced, err = substituteLines(part.body, pattern, line); err != nil {
		return Result{}, fmt.Errorf("edit %s: %w", e.place.Path(), err)
	}
	if !hasLines(part.body, line) {
		if err := in.checkMissing(e.place.Path(), part, pattern); err != nil {
			return Result{}, err
		}
	}

	content := part.withLines(line).join()
	if err := part.checkInForce(ctx, content, line); err != nil {
		return Result{}, err
	}
	out, err := e.replace(ctx, content, d, false, in.Show)
	if err == nil {
		out.Replaced = replaced
	}
	return out, err
}

// parse returns the pattern, and the new line without a line end. Its errors show no content, which may be a secret.
func (in replaceIn) parse() (*regexp.Regexp, []byte, error) {
	_, line := cutMark([]byte(strings.TrimRight(in.Content, "\r\n")))
	if len(line) == 0 || bytes.ContainsAny(line, "\r\n") {
		return nil, nil, call.Errorf(call.Invalid, "content must be one line; for several lines, use file.block")
	}
	pattern, err := regexp.Compile(in.Pattern)
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "pattern: %v", err)
	}
	if pattern.MatchString("") && pattern.MatchString("\x00") { // "^$KEY" becomes this if the variable is not set.
		return nil, nil, call.Errorf(call.Invalid, "the pattern %.60q matches every line; to replace the whole file, "+
			"use file.write", in.Pattern)
	}
	if refersToMatch(pattern, line) {
		return nil, nil, call.Errorf(call.Invalid, "content is literal text, and cannot refer to the match or to a group "+
			"of the pattern; write out the whole line, or write the groups as (?:...) if the text is meant")
	}
	return pattern, line, nil
}

var (
	// wholeMatch matches the ways of sed, Perl, Python and Go to repeat the match, as in order to comment a line out.
	wholeMatch = lazyregexp.New(`\\g<|^(?:#|;|//)?\s*(?:&|\\0|\$0|\$\{0\}|\$&)(?:\s|$)`)
	// rsyslogAction matches the usual lines that do begin with an ampersand.
	rsyslogAction = lazyregexp.New(`^&\s*(?:stop|~|-?/|@)`)
)

// refersToMatch reports whether a line has what other tools would replace by a part of the old line.
func refersToMatch(pattern *regexp.Regexp, line []byte) bool {
	for number, name := range pattern.SubexpNames()[1:] {
		for _, group := range []string{strconv.Itoa(number + 1), name} {
			isIn := func(form string) bool { return bytes.Contains(line, fmt.Appendf(nil, form, group)) }
			if group != "" && slices.ContainsFunc([]string{`\%s`, `$%s`, `${%s}`, `$+{%s}`, `\k<%s>`}, isIn) {
				return true
			}
		}
	}
	return wholeMatch().Match(line) && !rsyslogAction().Match(line)
}

// substituteLines puts line in the place of each line that matches, and counts those that differed. Line ends stay.
func substituteLines(text []byte, pattern *regexp.Regexp, line []byte) (out []byte, replaced int, _ error) {
	for whole := range bytes.Lines(text) {
		body := bytes.TrimRight(whole, "\r\n")
		end := whole[len(body):]
		if pattern.Match(body) && !bytes.Equal(body, line) {
			body = line
			replaced++
		}
		out = append(append(out, body...), end...)
		if len(out) > maxText {
			return nil, 0, errLarge
		}
	}
	return out, replaced, nil
}

// checkMissing returns an error unless a line that is not in the part may be added there.
func (in replaceIn) checkMissing(path string, searched part, pattern *regexp.Regexp) error {
	start, end := findLine(searched.tail, pattern)
	isInMatchBlock := searched.sshdFile != "" && start < end
	isIndented := strings.IndexAny(in.Content, " \t") == 0
	switch {
	case isInMatchBlock && (!in.Add || isIndented):
		return call.Errorf(call.Failed, "the pattern matches only in a Match block of %s; to edit that block, name it "+
			"with after='^Match …'; to add a line for all users, set add=true and do not indent it", path)
	case in.Add:
		return nil
	case in.Position != Position{}:
		path = "that part of " + path
	}
	return call.Errorf(call.Failed, "no line of %s matches the pattern; correct it, or set add=true to add the line", path)
}

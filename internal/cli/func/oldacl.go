package funccmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"dominion/internal/func/funcd"
)

// oldACL is an access list as it is to be here.
type oldACL struct {
	name  string // of the file
	text  []byte
	lines int // that grant something
}

// readACLs translates the access lists of a directory.
func (o *oldFunc) readACLs(s spot) error {
	names, err := s.names(".acl")
	if err != nil {
		return err
	}
	for _, n := range names {
		text, err := s.read(n + ".acl")
		if err != nil {
			o.leave("acl", n+".acl", "%v", plainError(err))
			continue
		}
		l := o.translate(n+".acl", text)
		if _, err := funcd.ParseACL(l.text); err != nil { // all that is left is its size
			o.leave("acl", l.name, "%v; make several of it", err)
			continue
		}
		o.acls = append(o.acls, l)
	}
	return nil
}

// translate returns an access list line by line: comments stay, and what cannot be taken
// becomes one that says why.
func (o *oldFunc) translate(name string, text []byte) oldACL {
	out, n := oldACL{name: name}, 0
	for line := range strings.Lines(string(text)) {
		n++
		line = strings.TrimRight(line, "\r\n")
		if strings.TrimSpace(line) == "" || line[0] == '#' {
			out.text = fmt.Appendf(out.text, "%s\n", strings.ToValidUTF8(line, "?"))
			continue
		}
		entry, err := funcd.ParseLine(line)
		why := ""
		if err == nil {
			if entry.Identity, why = o.identity(entry.Identity); why == "" {
				_, err = funcd.ParseLine(entry.String()) // it may have had odd blanks at its ends
			}
		}
		if err != nil {
			why = err.Error()
		}
		if why != "" {
			o.leave("acl", fmt.Sprintf("%s: line %d", name, n), "%s", why)
			out.text = fmt.Appendf(out.text, "# left out, %s: %q\n", why, line)
			continue
		}
		out.lines++
		out.text = fmt.Appendf(out.text, "%s\n", entry)
	}
	return out
}

var (
	oldIdentity = regexp.MustCompile(`^(.+)-([0-9]+)$`)          // CN-HASH
	oldCA       = regexp.MustCompile(`-ca-key(-[0-9]*\**|\*)?$`) // of a certmaster; HASH may be a pattern
	oldHash     = regexp.MustCompile(`(-[0-9]{5,}\*|[^*])$`)     // a pattern that says something of the hash
)

// identity returns who is meant by CN-HASH, or a pattern of it, as that is here: the hash is
// of the whole subject, which certmaster filled with more than the name. Why says that
// nobody is. Nobody may be meant whom the old line did not mean.
func (o *oldFunc) identity(who string) (now, why string) {
	switch {
	case who[0] == '#', strings.Contains(who, "/"): // a # behind a blank was no comment; a / tells roles here
		return "", "no machine is called so"
	case oldCA.MatchString(who):
		return "", "this is the old overlord itself; func: {overlord_override: true} in minion.yaml lets the overlords of a machine call everything"
	case strings.ContainsAny(who, "*?["):
		return o.pattern(who)
	}
	if name, ok := o.callers[who]; ok {
		if hash := o.hashOf(name); hash != "" {
			return hash, ""
		}
		return "minion/" + name, ""
	}
	m := oldIdentity.FindStringSubmatch(who)
	switch {
	case m == nil:
		return "", "it is no CN-HASH"
	case len(o.machines) == 0:
		return "", "there are no certificates to tell who it is"
	}
	if _, had := slices.BinarySearch(o.machines, m[1]); !had {
		return "", fmt.Sprintf("no machine %s had a certificate", m[1])
	}
	return "", fmt.Sprintf("the certificate of %s has another hash, so Func let nobody in by this", m[1])
}

// pattern is identity for a pattern, which may stay when it says nothing of hashes.
func (o *oldFunc) pattern(who string) (now, why string) {
	hashed := oldHash.MatchString(who)
	for caller, name := range o.callers {
		hash := o.hashOf(name)
		hashed = hashed || funcd.Match(who, caller) != funcd.Match(who, hash)
	}
	if hashed {
		return "", "the pattern holds hashes, and they are others here; end it with -*"
	}
	return who, ""
}

// hashOf returns the CN-HASH that a machine has here; empty: none. It is asked for each line
// of the access lists.
func (o *oldFunc) hashOf(name string) string {
	if hash, known := o.hashes[name]; known {
		return hash
	}
	hash, ok := funcd.HashOf(name)
	if !ok {
		hash = ""
	}
	o.hashes[name] = hash
	return hash
}

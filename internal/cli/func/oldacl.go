package funccmd

import (
	"fmt"
	"slices"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/text/lazyregexp"
)

// oldACL is one of Func's access lists, translated for this fleet.
type oldACL struct {
	name  string // of the file
	text  []byte
	lines int // number of lines that grant access
}

// readACLs translates the access lists of a directory.
func (o *oldFunc) readACLs(s rootedPath) error {
	names, err := s.names(".acl")
	if err != nil {
		return err
	}
	for _, n := range names {
		text, err := s.read(n + ".acl")
		if err != nil {
			o.miss("acl", n+".acl", "%v", plainError(err))
			continue
		}
		l := o.translate(n+".acl", text)
		if _, err := funcd.ParseACL(l.text); err != nil { // only its size can still be wrong
			o.miss("acl", l.name, "%v; split it", err)
			continue
		}
		o.acls = append(o.acls, l)
	}
	return nil
}

// translate converts an access list line by line. Comments stay. A line that cannot be converted becomes a
// comment that gives the reason.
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
		why, did := "", didMiss
		if err == nil {
			if entry.Identity, why, did = o.identity(entry.Identity); why == "" {
				_, err = funcd.ParseLine(entry.String()) // the line may have had unusual blanks at its ends
			}
		}
		if err != nil {
			why = err.Error()
			did = didMiss
		}
		if why != "" {
			o.note(did, "acl", fmt.Sprintf("%s: line %d", name, n), "%s", why)
			out.text = fmt.Appendf(out.text, "# left out, %s: %q\n", why, line)
			continue
		}
		out.lines++
		out.text = fmt.Appendf(out.text, "%s\n", entry)
	}
	return out
}

var (
	oldIdentity = lazyregexp.New(`^(.+)-([0-9]+)$`)          // CN-HASH
	oldCA       = lazyregexp.New(`-ca-key(-[0-9]*\**|\*)?$`) // of a certmaster; HASH may be a pattern
	oldHash     = lazyregexp.New(`(-[0-9]{5,}\*|[^*])$`)     // a pattern that constrains the hash
)

// identity translates a CN-HASH, or a pattern of one, for this fleet. The hash changes because it covers
// the whole subject, which in certmaster held more than the name. If there is no translation, why gives
// the reason, and did says whether that matters. The result must never match a caller that the old line did not match.
func (o *oldFunc) identity(who string) (now, why, did string) {
	switch {
	case who[0] == '#', strings.Contains(who, "/"): // a # after a blank was no comment in Func; here a / marks a role
		return "", "no machine has this name", didLeave
	case oldCA().MatchString(who):
		return "", "this is the old overlord itself; func: {overlord_override: true} in minion.yaml lets " +
			"the overlords of a machine call everything", didDiffer
	case strings.ContainsAny(who, "*?["):
		now, why = o.pattern(who)
		return now, why, didMiss
	}
	if name, ok := o.callers[who]; ok {
		if hash := o.hashOf(name); hash != "" {
			return hash, "", didDo
		}
		return "minion/" + name, "", didDo
	}
	m := oldIdentity().FindStringSubmatch(who)
	switch {
	case m == nil:
		return "", "it is not a CN-HASH", didLeave
	case len(o.machines) == 0:
		return "", "there are no certificates to identify it", didMiss
	}
	if _, had := slices.BinarySearch(o.machines, m[1]); !had {
		return "", fmt.Sprintf("no machine %s had a certificate", m[1]), didLeave
	}
	return "", fmt.Sprintf("the certificate of %s has another hash, so this line admitted nobody in Func", m[1]),
		didLeave
}

// pattern is identity for a pattern. A pattern is kept only if it does not depend on hashes.
func (o *oldFunc) pattern(who string) (now, why string) {
	hashed := oldHash().MatchString(who)
	for caller, name := range o.callers {
		hash := o.hashOf(name)
		hashed = hashed || funcd.Match(who, caller) != funcd.Match(who, hash)
	}
	if hashed {
		return "", "the pattern contains hashes, which differ here; end it with -*"
	}
	return who, ""
}

// hashOf returns a machine's CN-HASH in this fleet, or "". It caches, since each ACL line calls it.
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

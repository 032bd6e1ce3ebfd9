package rootfs

import (
	"archive/tar"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Extended attributes that decide who may do what.
const (
	attrCapability = "security.capability"
	attrACL        = "system.posix_acl_access"
	attrDefaultACL = "system.posix_acl_default"
)

// Prefixes of the PAX records that hold extended attributes.
const (
	xattrRecord    = "SCHILY.xattr."
	bsdXattrRecord = "LIBARCHIVE.xattr."
)

// takeRecords sets Attrs and TextACLs from the PAX records of GNU tar, star and bsdtar.
func (e *Entry) takeRecords(records map[string]string) error {
	if e.Type == tar.TypeLink { // it shares the attributes of its target
		return nil
	}
	for key, value := range records {
		if name, ok := strings.CutPrefix(key, bsdXattrRecord); ok {
			name, err := url.PathUnescape(name)
			raw, err2 := base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "="))
			if err != nil || err2 != nil || strings.Contains(name, "\x00") {
				return fmt.Errorf("the extended attribute %.80q is malformed", key)
			}
			e.setAttr(name, string(raw))
		}
		if name, ok := strings.CutPrefix(key, xattrRecord); ok {
			if _, twice := records[bsdXattrRecord+name]; !twice {
				e.setAttr(strings.ReplaceAll(strings.ReplaceAll(name, "%3D", "="), "%25", "%"), value)
			}
		}
	}
	if label := records["RHT.security.selinux"]; label != "" && e.Attrs["security.selinux"] == "" {
		e.setAttr("security.selinux", label+"\x00")
	}
	for attr, key := range map[string]string{attrACL: "SCHILY.acl.access", attrDefaultACL: "SCHILY.acl.default"} {
		if text := records[key]; text != "" && e.Attrs[attr] == "" {
			if e.TextACLs == nil {
				e.TextACLs = make(map[string]string)
			}
			e.TextACLs[attr] = strings.Clone(text)
		}
	}
	return e.normalize()
}

func (e *Entry) setAttr(name, value string) {
	if e.Attrs == nil {
		e.Attrs = make(map[string]string)
	}
	e.Attrs[strings.Clone(name)] = strings.Clone(value) // a substring would keep all records in memory
}

// The kernel's form of an ACL is a version and then rules: tag, permissions, ID (linux/posix_acl_xattr.h).
const (
	aclVersion  = "\x02\x00\x00\x00"
	aclRuleSize = 8
	tagOwner    = 0x01
	tagUser     = 0x02
	tagOwnGroup = 0x04
	tagGroup    = 0x08
	tagMask     = 0x10
	tagOther    = 0x20
)

type aclRule struct {
	tag, perm uint16
	id        uint32
}

// normalize gives attributes and mode the values that the kernel will report for them.
func (e *Entry) normalize() error {
	if c, ok := e.Attrs[attrCapability]; ok {
		switch {
		case len(c) == 24 && c[3] == 3 && c[20:] == "\x00\x00\x00\x00": // revision 3 for the real root is revision 2
			e.Attrs[attrCapability] = c[:3] + "\x02" + c[4:20]
		case len(c) == 24 && c[3] == 3, len(c) == 20 && c[3] == 2:
		default:
			return errors.New("the file's capabilities are malformed")
		}
	}
	for _, attr := range []string{attrACL, attrDefaultACL} {
		raw, ok := e.Attrs[attr]
		if !ok {
			continue
		}
		delete(e.Attrs, attr)
		if e.Type == tar.TypeSymlink || attr == attrDefaultACL && e.Type != tar.TypeDir || len(raw) <= len(aclVersion) {
			continue
		}
		var rules []aclRule
		for b := []byte(raw[len(aclVersion):]); len(b) >= aclRuleSize; b = b[aclRuleSize:] {
			rules = append(rules, aclRule{binary.LittleEndian.Uint16(b), binary.LittleEndian.Uint16(b[2:]), binary.LittleEndian.Uint32(b[4:])})
		}
		if err := e.setACL(attr, rules); err != nil {
			return err
		}
	}
	return nil
}

// setACL stores an ACL. An access ACL also decides the mode, and is left out if the mode says the same.
func (e *Entry) setACL(attr string, rules []aclRule) error {
	slices.SortStableFunc(rules, func(a, b aclRule) int { return cmp.Or(cmp.Compare(a.tag, b.tag), cmp.Compare(a.id, b.id)) })
	raw, perm, count := []byte(aclVersion), map[uint16]uint32{}, map[uint16]int{}
	for _, r := range rules {
		if r.tag != tagUser && r.tag != tagGroup {
			r.id = math.MaxUint32
		}
		perm[r.tag] = uint32(r.perm & 7)
		count[r.tag]++
		raw = binary.LittleEndian.AppendUint16(raw, r.tag)
		raw = binary.LittleEndian.AppendUint16(raw, r.perm&7)
		raw = binary.LittleEndian.AppendUint32(raw, r.id)
	}
	named := count[tagUser] + count[tagGroup]
	if count[tagOwner] != 1 || count[tagOwnGroup] != 1 || count[tagOther] != 1 || count[tagMask] > 1 ||
		named > 0 && count[tagMask] == 0 || len(rules) != 3+named+count[tagMask] {
		return errors.New("the file's ACL is malformed")
	}
	if attr == attrACL {
		group := perm[tagOwnGroup]
		if count[tagMask] > 0 {
			group = perm[tagMask]
		}
		e.Mode = e.Mode&^0o777 | perm[tagOwner]<<6 | group<<3 | perm[tagOther]
		if len(rules) == 3 {
			return nil
		}
	}
	e.setAttr(attr, string(raw))
	return nil
}

// ErrUnknownName is wrapped when an ACL has a name for which no number is known.
var ErrUnknownName = errors.New("its numeric ID is unknown")

// A Lookup returns the ID of a user or group. kind is "user" or "group".
type Lookup func(kind, name string) (id uint32, ok bool)

// ResolveACLs turns TextACLs into attributes. lookup may be nil.
func (e *Entry) ResolveACLs(lookup Lookup) error {
	for attr, text := range e.TextACLs {
		if e.Type == tar.TypeSymlink || attr == attrDefaultACL && e.Type != tar.TypeDir {
			continue
		}
		var rules []aclRule
		for line := range strings.Lines(text) {
			line, _, _ = strings.Cut(line, "#")
			for word := range strings.SplitSeq(line, ",") {
				if word = strings.TrimSpace(word); word == "" {
					continue
				}
				rule, err := parseRule(strings.TrimPrefix(word, "default:"), lookup)
				if err != nil {
					return err
				}
				rules = append(rules, rule)
			}
		}
		if len(rules) == 0 {
			continue
		}
		if err := e.setACL(attr, rules); err != nil {
			return err
		}
	}
	e.TextACLs = nil
	return nil
}

// parseRule reads KIND:NAME:rwx, to which star and bsdtar add :ID.
func parseRule(text string, lookup Lookup) (r aclRule, err error) {
	f := strings.Split(text, ":")
	if len(f) == 2 { // Solaris writes mask:rwx
		f = []string{f[0], "", f[1]}
	}
	r.tag = map[string]uint16{"user": tagOwner, "group": tagOwnGroup, "mask": tagMask, "other": tagOther}[f[0]]
	if len(f) < 3 || r.tag == 0 || strings.Trim(f[2], "rwx-") != "" || f[1] != "" && r.tag >= tagMask {
		return r, fmt.Errorf("the ACL entry %.80q is malformed", text)
	}
	for i, letter := range "xwr" {
		if strings.ContainsRune(f[2], letter) {
			r.perm |= 1 << i
		}
	}
	if f[1] == "" {
		return r, nil
	}
	r.tag <<= 1 // from the owner to a user, from the file's group to another
	for _, word := range append(f[3:], f[1]) {
		if id, err := strconv.ParseUint(word, 10, 32); err == nil {
			r.id = uint32(id)
			return r, nil
		}
	}
	if lookup != nil {
		if id, ok := lookup(f[0], f[1]); ok {
			r.id = id
			return r, nil
		}
	}
	return r, fmt.Errorf("the file's ACL refers to the %s %.80q, but %w", f[0], f[1], ErrUnknownName)
}

// Package setting says what the calls of built-in methods set on a machine, and whether an older order would undo a
// newer one. It reads only arguments, so it does not know two names of one file or unit.
package setting

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"

	"dominion/blob"
	"dominion/internal/work/callargs"
)

// Setting is one item that a call sets. Its JSON is stored.
type Setting struct {
	Step  int    `json:"step,omitempty"` // Step is the call's index in its list.
	Item  string `json:"item"`           // Item is a kind, a blank and a name, as in "mode /etc/motd".
	Value string `json:"value"`
	// AlwaysRuns marks an append, an upgrade or a restart. An older order may undo it, but it undoes nothing itself.
	AlwaysRuns bool `json:"always_runs,omitempty"`
	// Copy is set for copy.put, whose other items are in its manifest.
	Copy *callargs.PutIn `json:"copy,omitempty"`
	// Manifest is the text of that manifest, or empty; see AttachManifests.
	Manifest []byte `json:"manifest,omitempty"`
}

// maxAttached limits the bytes of the manifests that are stored with one job. It is enough for about 700 files.
const maxAttached = 128 << 10

const (
	content = "content " // The item is all that a path is: a file's bytes, a link's target, a directory, or nothing.

	absent    = "absent"
	present   = "present"
	directory = "directory"

	byManifest = "manifest " // The value of a copy is this and the digest of its manifest.
)

// arguments has the fields of all methods that set something.
type arguments struct {
	Name, Path, Target, URL, SHA256 string
	Mode, Owner, Group              string
	Value, Source, Type, Options    string
	Key, Hash, Comment, Home, Shell string
	Expires, Inactive               string
	Names, Groups, Users            []string
	Content                         json.RawMessage
	UID, GID                        *int64
	Absent, Persist, Now, New       bool

	IsDryRun  bool `json:"dry_run"`
	NoComment bool `json:"no_comment"`
}

// lister collects the settings of one call.
type lister struct {
	arguments
	list []Setting
}

// List returns what a call sets. Commands, a site's modules and dry runs set nothing.
func List(method string, args []byte) []Setting {
	var l lister
	_ = json.Unmarshal(args, &l.arguments) // It skips a field of another type, and reads the rest.
	if l.IsDryRun {
		return nil
	}

	l.Path = path.Clean(l.Path)
	switch module, verb, _ := strings.Cut(method, "."); module {
	case "file":
		l.addFile(verb)
	case "copy":
		l.addCopy(method, args)
	case "service":
		l.addUnit(verb)
	case "user":
		l.addUser(verb)
	case "group":
		l.addGroup(verb)
	case "package":
		l.addPackages(verb)
	case "sysctl":
		l.addSysctl(verb)
	case "mount":
		l.addMount(verb)
	}
	return l.list
}

// HideDigests puts a word that no other order has in place of each digest, which would give a short secret away.
func HideDigests(list []Setting, unique string) {
	for i, s := range list {
		if strings.Contains(s.Value, "sha256:") {
			list[i].Value = unique
			list[i].Manifest = nil
		}
	}
}

// AttachManifests gives copies the text of their manifests, so that the settings say what each one has written after
// its files have left the cache. read returns nil for a manifest that it lacks. A copy with hidden digests gets none.
func AttachManifests(list []Setting, read func(*callargs.PutIn) []byte) {
	room := int64(maxAttached)
	for _, s := range list {
		room -= int64(len(s.Manifest))
	}

	for i, s := range list {
		lacksManifest := s.Copy != nil && s.Value == byManifest+s.Copy.Manifest && s.Manifest == nil
		if lacksManifest && s.Copy.ManifestSize > 0 && s.Copy.ManifestSize <= room {
			list[i].Manifest = read(s.Copy)
			room -= int64(len(list[i].Manifest))
		}
	}
}

// set ignores an empty value, which is an argument that was not given.
func (l *lister) set(item, value string) {
	if value != "" {
		l.list = append(l.list, Setting{Item: item, Value: value})
	}
}

func (l *lister) touch(item, value string) {
	l.list = append(l.list, Setting{Item: item, Value: value, AlwaysRuns: true})
}

func digest(parts ...string) string {
	return blob.Digest(sha256.Sum256([]byte(strings.Join(parts, "\n")))).String()
}

// digestContent returns the digest that a manifest has for the same bytes.
func (l *lister) digestContent() string {
	var text string
	var encoded struct{ Base64 []byte }
	if json.Unmarshal(l.Content, &text) != nil && json.Unmarshal(l.Content, &encoded) == nil {
		text = string(encoded.Base64)
	}
	return digest(text)
}

func (l *lister) addFile(verb string) {
	switch verb {
	case "write":
		if l.New { // It fails if the file exists.
			l.touch(content+l.Path, l.digestContent())
			return
		}
		l.set(content+l.Path, l.digestContent())
	case "download":
		l.set(content+l.Path, "sha256:"+cmp.Or(l.SHA256, digest(l.URL)))
	case "append", "replace":
		l.touch(content+l.Path, "edited")
	case "block":
		l.touch(content+l.Path, "edited")
		l.set(fmt.Sprintf("block %q %s", cmp.Or(l.Name, "dominion"), l.Path), fmt.Sprint(l.Absent, l.digestContent()))
	case "link":
		l.set(content+l.Path, "link "+l.Target)
	case "mkdir":
		l.set(content+l.Path, directory)
	case "remove":
		l.set(content+l.Path, absent)
	}
	l.addAccess(l.Path, l.Mode, l.Owner, l.Group)
}

func (l *lister) addAccess(name, mode, owner, group string) {
	if bits, err := strconv.ParseUint(mode, 8, 32); err == nil {
		l.set("mode "+name, strconv.FormatUint(bits, 8))
	}
	l.set("owner "+name, owner)
	l.set("group "+name, group)
}

func (l *lister) addCopy(method string, args []byte) {
	put := new(callargs.PutIn)
	if method == callargs.MethodPut && json.Unmarshal(args, put) == nil {
		put.Path = l.Path
		put.Guard = callargs.Guard{} // Its commands may contain secrets, and a Setting is stored.
		value := byManifest + put.Manifest
		if put.Manifests != nil { // Such a copy counts as one that may write anything at its destination.
			value = "manifests " + digest(string(args))
			put.Manifests = nil
		}
		l.list = append(l.list, Setting{Item: content + l.Path, Value: value, Copy: put})
	}
}

func (l *lister) addUnit(verb string) {
	unit := strings.TrimSuffix(l.Name, ".service")
	switch verb {
	case "start", "stop":
		l.set("running "+unit, strconv.FormatBool(verb == "start"))
	case "restart":
		l.touch("running "+unit, "true")
	case "enable", "disable":
		l.set("enabled "+unit, strconv.FormatBool(verb == "enable"))
		if l.Now {
			l.set("running "+unit, strconv.FormatBool(verb == "enable"))
		}
	}
}

func formatID(id *int64) string {
	if id == nil || *id < 0 {
		return ""
	}
	return strconv.FormatInt(*id, 10)
}

func (l *lister) addUser(verb string) {
	setField := func(field, value string) { l.set("user-"+field+" "+l.Name, value) }
	switch verb {
	case "add": // It leaves an account that exists as it is.
		setField("account", present)
	case "remove":
		setField("account", absent)
	case "lock", "unlock":
		setField("lock", verb)
	case "password":
		setField("password", digest(l.Hash))
	case "key_add":
		setField("key "+findFingerprint(l.Key), present)
	case "key_remove":
		setField("key "+findFingerprint(l.Key), absent)
	case "modify":
		if l.NoComment {
			l.Comment = ":" // No comment contains it.
		}
		setField("uid", formatID(l.UID))
		setField("group", l.Group)
		setField("comment", l.Comment)
		setField("home", l.Home)
		setField("shell", l.Shell)
		setField("expires", l.Expires)
		setField("inactive", l.Inactive)
	}
}

// findFingerprint takes a line of authorized_keys, or a fingerprint.
func findFingerprint(text string) string {
	if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil {
		return ssh.FingerprintSHA256(key)
	}
	return strings.TrimSpace(text)
}

func (l *lister) addGroup(verb string) {
	switch verb {
	case "add":
		l.set("group-account "+l.Name, present)
	case "remove":
		l.set("group-account "+l.Name, absent)
	case "modify":
		l.set("group-gid "+l.Name, formatID(l.GID))
	case "join", "leave":
		for _, user := range l.Users {
			l.set("member "+l.Name+":"+user, verb)
		}
	}
}

func (l *lister) addPackages(verb string) {
	for _, word := range l.Names {
		name, version, _ := strings.Cut(word, "=")
		switch verb {
		case "install":
			l.set("package "+name, present)
			l.set("version "+name, version)
		case "remove":
			l.set("package "+name, absent)
		case "upgrade":
			l.touch("version "+name, "newest")
		case "hold", "unhold":
			l.set("hold "+name, verb)
		}
	}
}

func (l *lister) addSysctl(verb string) {
	key := strings.ReplaceAll(l.Name, "/", ".")
	value := digest(strings.Fields(l.Value)...)
	switch verb {
	case "set":
		l.set("sysctl "+key, value)
		if l.Persist {
			l.set("sysctl-file "+key, value)
		}
	case "forget":
		l.set("sysctl-file "+key, absent)
	}
}

func (l *lister) addMount(verb string) {
	point := l.Path
	if !path.IsAbs(point) { // Swap space has no mount point.
		point = l.Source
	}
	switch verb {
	case "mount":
		l.set("mounted "+point, present)
	case "umount":
		l.set("mounted "+point, absent)
	case "fstab_add":
		l.set("fstab "+point, digest(l.Source, l.Type, cmp.Or(l.Options, "defaults")))
	case "fstab_remove":
		l.set("fstab "+point, absent)
	}
}

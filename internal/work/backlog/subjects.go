package backlog

import (
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"dominion/blob"
	"dominion/internal/sys/turn"
)

// A subject is what a call changes, in the notation of turn.Lock. These kinds have further names on a machine, as
// paths do.
const (
	KindUnit   = "unit"
	KindKeys   = "keys"   // KindKeys is followed by a user, and stands for the files of that user's keys.
	KindSysctl = "sysctl" // KindSysctl stands for the file of persistent values.
	KindMount  = "mount"  // KindMount is followed by a mount point.
)

// Resolver returns the names that a subject has on this machine now. It may block.
type Resolver func(ctx context.Context, subject string) []string

// AddChange notes what the call, or one of its steps, changes.
func (p *Place) AddChange(method string, args []byte) {
	subjects := ListSubjects(method, args)
	p.Subjects = append(p.Subjects, subjects...)
	p.HasUnknownEffect = p.HasUnknownEffect || len(subjects) == 0
}

// ListSubjects returns what a call of a built-in method changes, as its arguments say. Commands have no subjects.
func ListSubjects(method string, args []byte) []string {
	var in struct {
		Name, Group, Path, Target   string
		Names, Groups, Paths, Users []string
		Escaped                     bool
		NewName                     string `json:"new_name"`
		IsIfWanted                  bool   `json:"if_wanted"`
		FuncArgs                    string `json:"args"`
	}
	_ = json.Unmarshal(args, &in) // It skips a field of another type, and reads the rest.

	if name, ok := strings.CutPrefix(method, "func."); ok {
		var values []any
		_ = json.Unmarshal([]byte(in.FuncArgs), &values) // The method reports the error.
		return ListFuncSubjects(strings.Replace(name, "_", ".", 1), values)
	}
	if method == "reboot.now" && in.IsIfWanted { // It tests the packages under their lock.
		return []string{"packages"}
	}

	in.Path, _ = blob.UnescapeName(in.Path, in.Escaped) // The method reports the error.
	if in.Target != "" && !path.IsAbs(in.Target) {
		in.Target = path.Join(path.Dir(in.Path), in.Target)
	}
	// The target of a link counts, since the calls behind it in the queue may go through that link.
	words := []string{in.Name, in.NewName, in.Group, in.Path, in.Target}
	return nameSubjects(method, slices.Concat(words, in.Names, in.Groups, in.Paths, in.Users))
}

// ListFuncSubjects is ListSubjects for a method under Func's name. Any string among its arguments may be a subject.
func ListFuncSubjects(method string, args []any) []string {
	return nameSubjects(method, appendStrings(nil, args))
}

func appendStrings(words []string, value any) []string {
	switch value := value.(type) {
	case string:
		return append(words, value)
	case []any:
		for _, item := range value {
			words = appendStrings(words, item)
		}
	case map[string]any:
		for _, item := range value {
			words = appendStrings(words, item)
		}
	}
	return words
}

func nameSubjects(method string, words []string) []string {
	words = slices.DeleteFunc(words, func(word string) bool { return word == "" })
	paths := slices.DeleteFunc(slices.Clone(words), func(word string) bool { return !path.IsAbs(word) })

	module, verb, _ := strings.Cut(method, ".")
	switch module {
	case "file", "copy", "copyfile", "pullfile":
		return joinEach("/", paths)
	case "service":
		return joinEach(KindUnit, words)
	case "user", "users", "group":
		if strings.HasPrefix(verb, "key_") {
			return append(joinEach("account", words), joinEach(KindKeys, words)...)
		}
		return joinEach("account", words)
	case "package":
		return namePackages(words)
	case "yumcmd": // It takes patterns.
		return namePackages(nil)
	case "sysctl":
		return []string{KindSysctl}
	case "mount":
		if strings.HasPrefix(verb, "fstab_") {
			return []string{"/etc/fstab"}
		}
		return joinEach(KindMount, paths)
	case "module":
		return joinEach("module", words)
	case "track", "filetracker":
		return []string{"track"}
	}
	return nil
}

// namePackages cuts off versions and architectures. A call that names no package is related to all.
func namePackages(names []string) []string {
	if len(names) == 0 {
		return []string{"packages"}
	}
	for i, name := range names {
		names[i] = name[:strings.IndexAny(name+"=", "=:./")]
	}
	return joinEach("packages", names)
}

func joinEach(kind string, names []string) (subjects []string) {
	for _, name := range names {
		subjects = append(subjects, path.Join(kind, name))
	}
	return subjects
}

// FindRelations returns the newest of some older calls that shares a subject, with true. If there is none, it returns
// them all, with false. It reads only their Subjects.
func FindRelations(ctx context.Context, subjects []string, older []*Place, resolve Resolver) map[*Place]bool {
	resolved := make(map[string][]string)
	resolveAll := func(subjects, kinds []string) (names []string) {
		for _, subject := range subjects {
			if resolved[subject] == nil && turn.Overlap([]string{subject}, kinds) {
				resolved[subject] = append(resolve(ctx, subject), subject)
			}
			names = append(names, resolved[subject]...)
		}
		return names
	}

	relations := make(map[*Place]bool)
	for _, other := range slices.Backward(older) {
		kinds := findCommonKinds(subjects, other.Subjects)
		isRelated := turn.Overlap(subjects, other.Subjects) ||
			turn.Overlap(resolveAll(subjects, kinds), resolveAll(other.Subjects, kinds))
		if isRelated {
			return map[*Place]bool{other: true}
		}
		relations[other] = false
	}
	return relations
}

// findCommonKinds returns the kinds of subjects that are worth resolving. So a file system that hangs delays no call on
// an account or a unit.
func findCommonKinds(some, others []string) (common []string) {
	for _, kinds := range [][]string{{"/", KindKeys, KindSysctl}, {KindUnit}, {KindMount}} {
		if turn.Overlap(some, kinds) && turn.Overlap(others, kinds) {
			common = append(common, kinds...)
		}
	}
	return common
}

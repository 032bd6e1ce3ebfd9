package sessiontable

import (
	"maps"
	"slices"
	"time"
)

// NoteUnsupported records that a machine was refused for its version. It reports whether that is news. It ignores a
// machine that is not enrolled, or whose name has a session.
func (f *Fleet) NoteUnsupported(name, version, reason string, now time.Time) (isNews bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	if m == nil || m.Session != nil {
		return false
	}

	isNews = m.Reason != reason
	m.Reason = reason
	if m.Since.IsZero() {
		m.Since = now
	}
	f.addUnsupportedLocked(name, version)
	return isNews
}

func (f *Fleet) addUnsupportedLocked(name, version string) {
	if f.unsupported == nil {
		f.unsupported = make(map[string]string)
	}
	f.unsupported[name] = version
}

// UnsupportedVersion returns the version of a machine that last ran a release which the overlord refuses.
func (f *Fleet) UnsupportedVersion(name string) (version string, ok bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	version, ok = f.unsupported[name]
	return version, ok
}

// ListUnsupported returns the names of all such machines, unordered.
func (f *Fleet) ListUnsupported() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Collect(maps.Keys(f.unsupported))
}

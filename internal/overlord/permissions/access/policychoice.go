package access

// A trigger is the reason for which a host reads its policy file.
type trigger int

const (
	atStart trigger = iota
	atReload
	atReplace // Root has said that this host's file counts.
)

// A choice says what is in force after a host has read its policy file.
type choice int

const (
	useFile   choice = iota // The file, or the lack of one, becomes the stored policy.
	useStored               // The file is missing.
	useBoth                 // The file may be stale, so it can only take rights away.
	useNone                 // The current policy is not known, so only root may act.
)

// situation has all that decides which policy is in force.
type situation struct {
	trigger trigger
	file    string // file is the digest of this host's file, or empty if that is missing.
	stored  string // stored is the digest of the stored policy, or empty if there is none.

	hasText    bool // hasText reports whether the store has a valid text for its digest.
	isOutdated bool // isOutdated reports whether a restore has lost a later policy.
	// isLoadedHere reports whether this host's file was the stored policy, and no other host has been active since.
	// Only then is a difference an edit.
	isLoadedHere bool
}

func choosePolicy(s situation) choice {
	hasFile := s.file != ""
	isEdit := hasFile && s.isLoadedHere && s.file != s.stored
	isReplacement := hasFile && s.trigger == atReplace
	switch {
	case isReplacement, isEdit && s.trigger == atReload:
		return useFile
	case s.isOutdated:
		return useNone
	case s.stored == "", s.file == s.stored, isEdit:
		return useFile
	case !s.hasText:
		return useNone
	case hasFile:
		return useBoth
	}
	return useStored
}

package access

import (
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/internal/trust/policy"
)

// describeChoiceLocked says why the policy file is not the policy in force, and what to do.
func (ac *Control) describeChoiceLocked() string {
	s, path := &ac.policyState, ac.policyPath()
	const orLift = "; or allow everything with: dominion reload --without-policy"
	fetch := formatFetch(path) + " && dominion reload"
	switch {
	case s.choice == useStored:
		return fmt.Sprintf("%s is missing, and the stored policy stays in force; to write it back, run: %s%s",
			path, fetch, orLift)
	case s.choice == useBoth:
		return fmt.Sprintf("%s differs from the policy that was stored%s, so a request must be allowed by both; to "+
			"keep the stored policy, run: %s; to keep the file, run: dominion reload --replace-policy",
			path, s.describeOriginLocked(), fetch)
	case s.record.IsOutdated:
		return fmt.Sprintf("the policy was changed after the backup, and a restore has lost that change, so %s; "+
			"write the current policy to %s, and run: dominion reload --replace-policy", onlyRoot, path)
	case s.file == nil:
		return fmt.Sprintf("this fleet has a policy, but %s is missing and the store has no copy, so %s; restore the "+
			"file, and run: dominion reload%s", path, onlyRoot, orLift)
	}
	return fmt.Sprintf("%s is not the policy that was last in force, and the store has no copy of that, so %s; check "+
		"the file, and run: dominion reload --replace-policy", path, onlyRoot)
}

// formatFetch returns a command that writes the stored policy to a file. If it fails, it leaves no empty policy there.
func formatFetch(path string) string {
	return fmt.Sprintf("dominion policy show --text >%s.new && mv %[1]s.new %[1]s", path)
}

func (s *policyState) describeOriginLocked() string {
	if s.record.Host == "" {
		return " on " + stamp(s.record.Since)
	}
	return " by " + s.record.Host + " on " + stamp(s.record.Since)
}

// PolicyNotices names the policy in force, and says if the file or the store does not have it.
func (ac *Control) PolicyNotices() (out []*apipb.Notice) {
	s := &ac.policyState
	s.mu.Lock()
	p, since, refused, choice := ac.OwnPolicy(), s.record.Since, s.refused, s.choice
	loaded, isStored, problem := s.file.Digest(), s.record.Version == s.saved.Version, ac.describeChoiceLocked()
	s.mu.Unlock()

	path := ac.policyPath()
	add := func(level, format string, args ...any) {
		out = append(out, &apipb.Notice{Subject: "policy", Level: level, Text: fmt.Sprintf(format, args...)})
	}
	source := path
	if choice != useFile {
		source = "stored"
	}
	switch {
	case p.Digest() != "" && p.Lines() == 1:
		add(apipb.NoticeInfo, "%s, 1 line, in force since %s", source, stamp(since))
	case p.Digest() != "":
		add(apipb.NoticeInfo, "%s, %d lines, in force since %s", source, p.Lines(), stamp(since))
	case ac.checkCopy() != nil || ac.Policy() != nil:
	case p == nil && since.IsZero():
		add(apipb.NoticeAdvice, "none, so every operator may do everything; to limit them, create %s", path)
	case p == nil:
		add(apipb.NoticeAdvice, "removed on %s, so every operator may do everything; to limit them, create %s",
			stamp(since), path)
	}
	for _, text := range p.UnknownGroups() {
		add(apipb.NoticeWarning, "%s", text)
	}
	if err := p.Misread(); err != nil {
		add(apipb.NoticeFailure, "a line grants nothing: %v; after you fix the file, run: dominion reload", err)
	}
	if idle := p.DescribeIdleLines(); idle != "" {
		add(apipb.NoticeWarning, "%s", idle)
	}
	if !isStored && time.Since(since) > SaveTime {
		add(apipb.NoticeWarning, "the last change is in force, but not stored yet, so a failover would undo it")
	}

	switch digest, err := policy.DigestOf(path); {
	case refused != nil:
		add(apipb.NoticeFailure, "%v; after you fix the file, run: dominion reload", refused)
	case choice == useNone:
		add(apipb.NoticeFailure, "%s", problem)
	case err != nil:
		add(apipb.NoticeWarning, "the next start would fail: %v", err)
	case digest == "" && loaded != "":
		add(apipb.NoticeWarning, "%s is missing, and the stored policy stays in force; to write it back, run: %s",
			path, formatFetch(path))
	case digest != loaded:
		add(apipb.NoticeWarning, "%s has changed and is not in force; run: dominion reload", path)
	case choice != useFile:
		add(apipb.NoticeWarning, "%s", problem)
	}
	return out
}

// SaveTime is how long a change of the policy may take to reach the store before that is reported.
const SaveTime = 5 * time.Second

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

package backupstatus

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
)

// Timer is the unit that starts the daily backup.
const Timer = "dominion-backup.timer"

// timerLink exists while the timer is enabled. Only a test changes it.
var timerLink = "/etc/systemd/system/timers.target.wants/" + Timer

// overdueAfter leaves a day, the timer's random delay and a long run between two backups.
const overdueAfter = 30 * time.Hour

// History is what a host remembers of its backups.
type History struct {
	Made     time.Time `json:"made,omitzero"`       // It is the time of the newest backup, or zero.
	File     string    `json:"file,omitempty"`      // It is the archive of that backup.
	SameDisk bool      `json:"same_disk,omitempty"` // The archive lies on the disk of the state directory.
	Failed   time.Time `json:"failed,omitzero"`     // It is the time of the last attempt, if that failed.
	Error    string    `json:"error,omitempty"`     // It says why.
	IsDaily  bool      `json:"daily,omitempty"`     // IsDaily reports whether that attempt was a daily one.
}

// NoteAttempt records or clears a failure. That of a daily backup stays until the next daily one, or until that is
// overdue, because a backup by hand does not show that it is fixed.
func (h *History) NoteAttempt(err error, isDaily bool) {
	switch {
	case h.IsDaily && !isDaily && time.Since(h.Failed) < overdueAfter:
	case err != nil:
		h.Failed, h.Error, h.IsDaily = time.Now(), truncate.Line(err.Error(), 500), isDaily
	default:
		h.Failed, h.Error, h.IsDaily = time.Time{}, "", false
	}
}

// ReadHistory returns the history of a state directory. It is empty before the first attempt.
func ReadHistory(dir *pki.Dir) (h History, err error) {
	_, err = readJSON(dir, FileHistory, &h)
	return h, err
}

// Save writes the history to a state directory.
func (h History) Save(dir *pki.Dir) error {
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return dir.WriteFile(FileHistory, text)
}

// Notices returns the line about backups in dominion status.
func Notices(co *core.Core) []*apipb.Notice {
	h, err := ReadHistory(co.Dir)
	if err != nil {
		return []*apipb.Notice{notice(apipb.NoticeWarning, "%v; create a new backup: dominion backup FILE", err)}
	}
	var enabled time.Time
	if co.Config.File == settings.DefaultConfig { // the timer knows no other overlord
		if info, err := os.Lstat(timerLink); err == nil {
			enabled = info.ModTime()
		}
	}

	n := h.judge(time.Now(), enabled)
	if subs := co.Fleet.Subs(); len(subs) > 0 {
		n.Text += "; backups here lack the data of " + phrase.ReadableNames(subs)
	}
	return []*apipb.Notice{n}
}

func notice(level, format string, args ...any) *apipb.Notice {
	return &apipb.Notice{Subject: "backup", Level: level, Text: fmt.Sprintf(format, args...)}
}

// judge describes the history at a time. enabled is when the timer was enabled, or zero if it is not.
func (h History) judge(now, enabled time.Time) *apipb.Notice {
	last := "no backup has been made on this host"
	if !h.Made.IsZero() {
		last = fmt.Sprintf("the last backup is %s old", age(now.Sub(h.Made)))
	}
	switch {
	case !h.Failed.IsZero():
		return notice(apipb.NoticeWarning, "%s, and the attempt %s ago failed: %s", last, age(now.Sub(h.Failed)),
			h.Error)
	case !enabled.IsZero() && now.Sub(enabled) > overdueAfter && now.Sub(h.Made) > overdueAfter:
		return notice(apipb.NoticeWarning, "the daily backup is overdue: %s; see: journalctl -u dominion-backup", last)
	case h.Made.IsZero() && !enabled.IsZero():
		return notice(apipb.NoticeAdvice, "%s yet; the timer creates one each night, or run: dominion backup --daily",
			last)
	case h.Made.IsZero():
		return notice(apipb.NoticeAdvice, "%s; see: dominion backup --help", last)
	case h.SameDisk:
		return notice(apipb.NoticeInfo, "%s: %s, on the overlord's own disk; keep a copy elsewhere", last, h.File)
	}
	return notice(apipb.NoticeInfo, "%s: %s", last, h.File)
}

// age rounds a duration down to its largest useful unit.
func age(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d >= time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", max(d, 0)/time.Second)
}

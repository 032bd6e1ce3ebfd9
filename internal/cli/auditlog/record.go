package auditlog

import (
	"strings"
	"time"

	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// recordText returns a record for a list. On a terminal that is too narrow, it is shortened and wrapped.
func (a *app) recordText(d document.Record) string {
	const indent = 8 // The index stands out.
	line, width := ui.RecordLine(d), a.Columns()
	if width > 0 && width < roomyRecords {
		when := phrase.StampOf(d.Time)
		d.Subject = ui.ShortJobID(d.Subject)
		line = strings.Replace(ui.RecordLine(d), when, ui.ShortStamp(when, time.Now()), 1)
	}
	return strings.Join(ui.WrapLine(line, indent, width), "\n")
}

// roomyRecords is the width of a terminal on which a usual record has room for its whole time and id.
const roomyRecords = 140

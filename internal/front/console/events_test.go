package console

import (
	"testing"

	"dominion/internal/front/document"
)

func TestEventsPageSaysOnlyOfACutListThatItIsCut(t *testing.T) {
	for count, isCut := range map[int]bool{maxOpenEvents: false, maxOpenEvents + 1: true} {
		r := &request{pulse: &pulse{events: make([]document.Event, count)}}
		v, err := new(Console).showEvents(t.Context(), r)
		if note := v.data.(eventsPage).Cut; err != nil || (note != "") != isCut {
			t.Errorf("the page of %d events has the note %q, %v; want one: %t", count, note, err, isCut)
		}
	}
}

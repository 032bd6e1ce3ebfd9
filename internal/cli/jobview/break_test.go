package jobview

import (
	"errors"
	"strings"
	"testing"

	"dominion/client"
)

func TestLostJobThatNeedsItsReaderIsRepeatedAndNotWatched(t *testing.T) {
	lost := &client.JobError{Lost: true, Err: errors.New("gave up")}
	for resume, want := range map[string]string{"": "dominion job watch", "repeat it": "; repeat it"} {
		v := &View{Resume: resume}
		text := v.explainBreak(t.Context(), nil, lost).Error()
		if !strings.Contains(text, want) || resume != "" && strings.Contains(text, "job watch") {
			t.Errorf("with Resume %q, the error is %q; want only the advice %q", resume, text, want)
		}
	}
}

package printed

import "testing"

func TestWholeStreamReplacesItsEndsAndLeavesTheOther(t *testing.T) {
	const result = `{"exit":3,"stdout":"a","stdout_cut":9,"stderr":"e","stdout_tail":"z","stdout_whole_sha256":"00"}`
	if s := ListStreams([]byte(result))[0]; s.Total != 10 || s.CountMissing() != 8 || s.Digest != "00" {
		t.Errorf("stdout is %+v", s)
	}
	if got := ReplaceStream([]byte(result), Stdout, "/w==", true); string(got) != `{"exit":3,"stdout_base64":"/w==","stderr":"e"}` {
		t.Errorf("the result is %s", got)
	}
}

func FuzzStreamsAddUp(f *testing.F) {
	f.Add(`{"stdout":"a","stdout_cut":18446744073709551615,"stderr_cut":1,"stderr_tail_base64":"/wo="}`)
	f.Fuzz(func(t *testing.T, result string) {
		for _, s := range ListStreams([]byte(result)) {
			if s.CountMissing() > s.Total {
				t.Errorf("%s has the stream %+v", result, s)
			}
		}
	})
}

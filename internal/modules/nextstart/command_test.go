package nextstart

import "testing"

func TestOnlyPlainRestartsAreRecognised(t *testing.T) {
	isOwn := func(unit string) bool { return unit == "agent" }
	for script, want := range map[string]bool{
		"systemctl restart agent":                                  true,
		"sudo /bin/systemctl --no-block try-restart nginx 'agent'": true,
		"systemctl daemon-reload && service agent restart":         true,
		"(sleep 2; reboot) &":                                      true,
		"shutdown -r +1":                                           true,
		"systemctl reboot":                                         true,
		"shutdown -c":                                              false,
		"systemctl restart nginx":                                  false,
		"systemctl status agent":                                   false,
		"last reboot":                                              false,
		"cp good.yaml minion.yaml; systemctl restart agent":        false,
		"sudo": false,
	} {
		if got := isRestart([]string{"/bin/sh", "-c", script}, isOwn); got != want {
			t.Errorf("isRestart(%q) = %t; want %t", script, got, want)
		}
	}
}

package calls

import (
	"strings"
	"testing"
)

func TestGuardThatGuardsLessIsAMistake(t *testing.T) {
	for args, want := range map[string]string{
		`{"validate":"nginx -t","reload":["nginx"]}`:                              "",
		`{"validate":"sshd -t -f %s","restart":["ssh"]}`:                          "",
		`{"validate":"nft -c -f %s","reload":["nftables"],"must_reconnect":true}`: "",
		`{"validate":"nft -c -f %s"}`:                                             "",
		`{"validate":"cat %s | jq ."}`:                                            "",
		`{"validate":"app -T | tail -1 | grep -q ok"}`:                            "",
		`{"validate":"app -t || { echo bad; exit 1; }"}`:                          "",
		`{"validate":"app -t && echo good"}`:                                      "",
		`{"apply":"netplan apply","must_reconnect":true}`:                         "",
		`{"apply":"systemctl daemon-reload"}`:                                     "",
		`{"apply":"date +%s >/run/stamp"}`:                                        "",

		`{"validate":""}`: "validate is empty",
		`{"apply":""}`:    "apply is empty",
		`{"validate":"nginx -t 2>&1 | tail -n 3"}`:      "always succeeds",
		`{"validate":"nginx -t || true"}`:               "always succeeds",
		`{"validate":"nginx -t || echo bad"}`:           "always succeeds",
		`{"validate":"nginx -t && systemctl reload x"}`: "use reload or restart",
		`{"apply":"sysctl -p %s"}`:                      "only validate replaces %s",
		`{"apply":"reboot"}`:                            "stops the agent",
		`{"apply":"systemctl restart dominion-minion"}`: "stops the agent",
	} {
		for _, method := range []string{"copy.put", "file.append", "file.replace"} {
			texts, _ := findArgumentMistakes(method, []byte(args), isLocalFile)
			if got := strings.Join(texts, "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s %s has the mistakes %q; want %q", method, args, texts, want)
			}
		}
	}
}

package mistake

import (
	"strings"
	"testing"
)

func TestWordsAreJoinedOnlyIfEachHasOneMeaning(t *testing.T) {
	for words, want := range map[string]string{
		"rm,-f,/a/*.lock":                       "rm -f /a/*.lock",
		"cd,/a,&&,sudo,rm,*.log,2>/dev/null":    "cd /a && sudo rm *.log 2>/dev/null",
		"echo,a  b,|,wc,-w,>,out":               "echo 'a  b' | wc -w > out",
		"X=1,printenv,X":                        "X=1 printenv X",
		"echo,a>b,>>,/a":                        "",
		"find,.,-name,*.log,-delete,&&,echo,ok": "",
		"ls,/a,&&,find,-name,*.log":             "",
		"grep,a|b,/a,|,wc":                      "",
		"cut,-d,|,/a,|,sort":                    "",
		"sed,s/a/>/,/a,|,sort":                  "",
		"ls,/a/c d*":                            "",
		"X=a b,printenv,X":                      "",
	} {
		if got, isClear := JoinForShell(strings.Split(words, ",")); got != want || isClear != (want != "") {
			t.Errorf("%s gives %q, %t; want %q", words, got, isClear, want)
		}
	}
}

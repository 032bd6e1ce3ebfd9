package funccmd

import (
	"strings"
	"testing"
)

func TestImportNotesSubprocess(t *testing.T) {
	for line, want := range map[string]bool{
		"    import subprocess\r":                           true,
		"try: import subprocess":                            true,
		"import os, re as r, subprocess":                    true,
		"from subprocess import Popen":                      true,
		"import sub_process as subprocess":                  false,
		"from func.minion import sub_process as subprocess": false,
		"# import subprocess":                               false,
		"import subprocess\ndominion_text = False":          false,
	} {
		got := listPortingNotes([]byte("print 1\n" + line + "\n"))
		if strings.Contains(got, "2to3; line 2 imports subprocess") != want {
			t.Errorf("listPortingNotes(%q) = %q; want a note on subprocess: %v", line, got, want)
		}
	}
}

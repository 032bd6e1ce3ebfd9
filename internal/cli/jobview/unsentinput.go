package jobview

import (
	"io"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// tellUnsentInput says once that a command on a machine does not get standard input, as it would with ssh. The input
// may belong to a loop around this command, so it is neither read nor refused.
func (o *Ordering) tellUnsentInput() {
	if o.InputFlag == "" || !strings.HasPrefix(o.Request.Method, "command.") || !hasUnreadData(o.View.App.Stdin) {
		return
	}
	o.View.Tell("the data on standard input is not sent to the machines; to send it, use %s; to hide this note, add "+
		"</dev/null",
		o.InputFlag)
	o.InputFlag = ""
}

// hasUnreadData reports whether a pipe or a file has data for this process. It takes none, and does not wait.
func hasUnreadData(f *os.File) bool {
	info, err := f.Stat()
	switch {
	case err != nil:
		return false
	case info.Mode().IsRegular(): // If somebody has begun to read it, it is that reader's.
		at, err := f.Seek(0, io.SeekCurrent)
		return err == nil && at == 0 && info.Size() > 0
	case info.Mode()&os.ModeNamedPipe == 0:
		return false
	case runtime.GOOS == "darwin": // There an empty, closed pipe counts as readable.
		return info.Size() > 0
	}
	return pollFile(f, unix.POLLIN)&unix.POLLIN != 0
}

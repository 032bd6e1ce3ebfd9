package nodescript

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
)

// Perceus runs and reads scripts with Perl's two-argument open, which interprets these bytes in their
// names (perlfunc, open; perlopentut).
const (
	// shellBytes make Perl pass a program's name to a shell. So do *?[]{}~, but those have no effect
	// unless they match a second file.
	shellBytes = "$&()'\";\\|<>`\n"
	blanks     = " \t\n\r\f\v"
)

// perlWords splits a program's name as Perl does without a shell. It returns nil if the folder itself
// would be the program.
func perlWords(name string) []string {
	if name == "" || strings.IndexByte(blanks, name[0]) >= 0 {
		return nil
	}
	return strings.FieldsFunc(name, func(r rune) bool { return strings.ContainsRune(blanks, r) })
}

// maxLiteral bounds a script that is sent as it is, in bytes.
const maxLiteral = 16 << 20

// literal returns what Perceus sends of a non-executable script: everything from the first line that
// begins with #!/bin/sh, plus a newline. It returns nil if there is no such line. name is relative to
// nodescripts/.
func (t *Tree) literal(name string) ([]byte, error) {
	if trimmed := strings.TrimRight(name, blanks); strings.HasSuffix(trimmed, "|") {
		return nil, nil // Perl would try to run it, and fail
	} else if path.Base(trimmed) != path.Base(name) {
		name = trimmed
	}
	f, info, err := t.open(scripts + "/" + name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info.Size() > maxLiteral {
		return nil, fmt.Errorf("the file is too large: %d bytes (the limit is %d)", info.Size(), maxLiteral)
	}
	return fromShebang(io.LimitReader(f, maxLiteral))
}

// fromShebang is literal for a reader.
func fromShebang(r io.Reader) ([]byte, error) {
	lines := bufio.NewReader(r)
	var text []byte
	for {
		line, err := lines.ReadBytes('\n')
		if text != nil || bytes.HasPrefix(line, []byte("#!/bin/sh")) {
			text = append(text, line...)
		}
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF):
			return nil, err
		case text == nil:
			return nil, nil
		default:
			return append(text, '\n'), nil
		}
	}
}

package cli

// painter colours text for a terminal. The zero value adds no colour. Escape text before painting it.
type painter bool

// Select Graphic Rendition of ECMA-48.
const (
	bold   = "1"
	red    = "31"
	green  = "32"
	yellow = "33"
	cyan   = "36"
)

func (p painter) paint(how, s string) string {
	if !p || how == "" || s == "" {
		return s
	}
	return "\x1b[" + how + "m" + s + "\x1b[0m"
}

// painter returns the painter for standard output. It colours text output on a terminal, unless NO_COLOR
// is set (no-color.org) or the terminal is dumb.
func (a *App) painter() painter {
	return painter(a.OutTerm && a.Output == OutText && a.Getenv("NO_COLOR") == "" && a.Getenv("TERM") != "dumb")
}

package orders

import (
	"cmp"
	"errors"
	"strconv"

	"github.com/spf13/pflag"

	"dominion/internal/text/input"
)

// shellFlag is the value of --shell: true, false, or the name of a shell.
type shellFlag struct {
	isOn    bool
	program string // program is empty for the method's default.
}

func (s *shellFlag) register(flags *pflag.FlagSet, more string) {
	flags.VarPF(s, "shell", "", "run the command with /bin/sh, or with a `SHELL` such as bash"+more).NoOptDefVal = "true"
}

func (*shellFlag) Type() string     { return "string" }
func (s *shellFlag) String() string { return cmp.Or(s.program, strconv.FormatBool(s.isOn)) }

func (s *shellFlag) Set(text string) error {
	if text == "" {
		return errors.New("expected true, false or the name of a shell")
	}

	isOn, err := strconv.ParseBool(text)
	if err != nil {
		isOn, err = input.Bool(text)
	}
	*s = shellFlag{isOn: isOn}
	if err != nil {
		*s = shellFlag{isOn: true, program: text}
	}
	return nil
}

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"

	"dominion/internal/text/config"
	"dominion/module"
)

// values has one value of each kind, as options, keys and fields deliver it.
type values struct {
	Duration config.Duration `json:"-" yaml:"duration"`
	Size     config.Bytes    `json:"size" yaml:"size"`
	Whole    int             `json:"whole" yaml:"whole"`
	Yes      bool            `json:"yes" yaml:"yes"`
	Names    []string        `json:"names" yaml:"names"`
	Percent  float64         `json:"percent" yaml:"-"`
}

var valuesSchema = module.Schema{Name: "m.values", Fields: []module.Field{
	{Name: "duration", Type: "duration", Min: "0s"},
	{Name: "size", Type: "int", Unit: "bytes", Min: "0"},
	{Name: "whole", Type: "int"},
	{Name: "yes", Type: "bool"},
	{Name: "names", Type: "[]string", Unit: "names"},
	{Name: "percent", Type: "float", Unit: "percent", Max: "100"},
}}

func valuesOfOption(key, text string) (v values, err error) {
	var size int64
	cmd := &cobra.Command{}
	cmd.SetErr(io.Discard)
	cmd.Flags().DurationVar((*time.Duration)(&v.Duration), "duration", 0, "")
	cmd.Flags().Int64Var(&size, "size", 0, "`BYTES`")
	cmd.Flags().IntVar(&v.Whole, "whole", 0, "")
	cmd.Flags().BoolVar(&v.Yes, "yes", false, "")
	cmd.Flags().StringSliceVar(&v.Names, "names", nil, "")
	cmd.Flags().Float64Var(&v.Percent, "percent", 0, "`PERCENT`")
	readValuesAsWritten(cmd)
	err = cmd.ParseFlags([]string{"--" + key + "=" + text})
	v.Size = config.Bytes(size)
	return v, err
}

// valuesOfArgs reads arguments as strictly as a machine does.
func valuesOfArgs(args []byte, err error) (values, error) {
	if err == nil {
		err = valuesSchema.Validate(args)
	}
	if err != nil {
		return values{}, err
	}
	var got struct {
		values
		Text string `json:"duration"`
	}
	err = json.Unmarshal(args, &got)
	d, _ := time.ParseDuration(got.Text) // zero if it was left out
	got.Duration = config.Duration(d)
	return got.values, err
}

var entrances = map[string]func(key, text string) (values, error){
	"option": valuesOfOption,
	"key": func(key, text string) (values, error) {
		return config.Parse[values]("d.yaml", []byte(key+": "+text))
	},
	"key in a file from Windows": func(key, text string) (values, error) {
		b, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("# a comment\r\n" + key + ": '" + text + "'\r\n")
		return config.Parse[values]("d.yaml", []byte(b))
	},
	"field": func(key, text string) (values, error) {
		return valuesOfArgs(module.ParseArgs(valuesSchema, []string{key + "=" + text}))
	},
	"field as a JSON string": func(key, text string) (values, error) {
		b, _ := json.Marshal(map[string]string{key: text})
		return valuesOfArgs(module.PlainArgs([]module.Schema{valuesSchema}, b))
	},
}

func TestValuesAtEveryEntrance(t *testing.T) {
	for _, tt := range []struct {
		key            string
		want           values
		taken, refused []string
		advice         string
	}{
		{"duration", values{Duration: config.Duration(90 * time.Second)}, []string{"90s", "1m30s", "1 min 30 sec", "1.5 minutes"}, []string{"5M", "1 month", "-5s"}, " or 2d"},
		{"duration", values{Duration: config.Duration(168 * time.Hour)}, []string{"7d", "1w", "1 week", "168h"}, []string{"7\u00a0d"}, "no-break space"},
		{"size", values{Size: 3 << 29}, []string{"1.5G", "1.5 GB", "1.5gib", "1536M", "1610612736"}, []string{"20 Gbit", "1.000"}, "500M or 20G"},
		{"whole", values{Whole: 10}, []string{"10", "010", "+10", "1_0", "0xa", "1e1"}, []string{"1.000", "1,000"}, "a whole number"},
		{"yes", values{Yes: true}, []string{"true", "Yes", "ON", "1"}, []string{"sure", "2"}, "true or false"},
		{"yes", values{}, []string{"False", "no", "off", "0"}, nil, ""},
		{"names", values{Names: []string{"a", "b"}}, []string{"a,b", "a b", "a, b,"}, nil, ""},
		{"percent", values{Percent: 80}, []string{"80", "80%", "80 %"}, []string{"101%", "much"}, "80 or 80%"},
	} {
		for entrance, read := range entrances {
			if tt.key == "percent" && strings.HasPrefix(entrance, "key") {
				continue // no key is a percentage
			}
			for _, text := range tt.taken {
				if got, err := read(tt.key, text); err != nil || fmt.Sprint(got) != fmt.Sprint(tt.want) {
					t.Errorf("%s %s=%q gives %v, %v; want %v", entrance, tt.key, text, got, err, tt.want)
				}
			}
			for _, text := range tt.refused {
				if got, err := read(tt.key, text); err == nil || !strings.Contains(err.Error(), tt.advice) || !strings.Contains(err.Error(), tt.key) {
					t.Errorf("%s %s=%q gives %v, %v; want an error with the name and %q", entrance, tt.key, text, got, err, tt.advice)
				}
			}
		}
	}
}

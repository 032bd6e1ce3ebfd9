//go:build linux && amd64

package facts

import (
	"context"
	"os"
	"strings"
)

// listCPUModels returns the model of each logical CPU. It avoids gopsutil's package cpu, whose import makes every
// command read /proc/stat twice.
func listCPUModels(context.Context) (models []string, _ error) {
	text, err := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, ":")
		switch key = strings.TrimSpace(key); {
		case key == "processor":
			models = append(models, "")
		case key == "model name" && models != nil:
			models[len(models)-1] = strings.TrimSpace(value)
		}
	}
	return models, err
}

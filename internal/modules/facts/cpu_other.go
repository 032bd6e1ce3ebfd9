//go:build !linux || !amd64

package facts

import (
	"context"

	"github.com/shirou/gopsutil/v4/cpu"
)

// listCPUModels returns the model of each logical CPU. On Arm the kernel gives only a number, which gopsutil can name.
func listCPUModels(ctx context.Context) (models []string, _ error) {
	list, err := cpu.InfoWithContext(ctx)
	for _, c := range list {
		models = append(models, c.ModelName)
	}
	return models, err
}

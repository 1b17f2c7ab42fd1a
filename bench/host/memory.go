package host

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Resident returns the resident memory of a process in KiB.
func Resident(pid int) (float64, error) { return memoryField(pid, "VmRSS") }

// PeakResident returns the most KiB that a process has had resident.
func PeakResident(pid int) (float64, error) { return memoryField(pid, "VmHWM") }

// ResidentData returns the resident KiB of a process's heap and stacks. It leaves out program code, which processes share
// and the kernel can drop.
func ResidentData(pid int) (float64, error) { return memoryField(pid, "RssAnon") }

func memoryField(pid int, name string) (float64, error) {
	file := fmt.Sprintf("/proc/%d/status", pid)
	content, err := os.ReadFile(file)
	if err != nil {
		return 0, fmt.Errorf("resident memory can only be read on Linux: %w", err)
	}
	for line := range strings.Lines(string(content)) {
		if rest, ok := strings.CutPrefix(line, name+":"); ok {
			return strconv.ParseFloat(strings.Fields(rest)[0], 64)
		}
	}
	return 0, fmt.Errorf("no %s in %s", name, file)
}

package engine

import (
	"strconv"
	"strings"
)

// VolumeAt returns the name by which ScanVolumes reads a given generation of a volume, such as a stale one, instead of the current
// generation.
func VolumeAt(name string, generation uint64) string {
	return name + "@" + strconv.FormatUint(generation, 10)
}

// ParseVolumeAt reverses VolumeAt. For a plain name, ok is false.
func ParseVolumeAt(s string) (name string, generation uint64, ok bool) {
	name, digits, _ := strings.Cut(s, "@")
	generation, err := strconv.ParseUint(digits, 10, 64)
	return name, generation, err == nil
}

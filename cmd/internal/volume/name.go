package volume

import (
	"strings"

	"kontiki/internal/config/compose"
)

// volumeName converts a compose file's name for a volume, such as db_data, to the volume's name. No volume's own name has
// underscores or capital letters, so other names are returned unchanged.
func volumeName(name string) string {
	if strings.Contains(name, "_") || name != strings.ToLower(name) {
		return compose.VolumeName(name)
	}
	return name
}

// nameFlag is a flag whose value is converted with volumeName. It implements pflag.Value.
type nameFlag string

func (f *nameFlag) String() string { return string(*f) }
func (f *nameFlag) Type() string   { return "string" }

func (f *nameFlag) Set(name string) error {
	*f = nameFlag(volumeName(name))
	return nil
}

package fsm

import (
	_ "embed"
	"fmt"
	"strings"
	"sync"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Below Level8, Apply must produce exactly the same text as released versions. The text ends up in results, events and the
// state hash, which all nodes of a cluster with mixed versions must agree on. Each line of compat_text.tsv has a format
// string of this package, a tab, and the format that released versions use with the same arguments. To reword a message that
// can occur below Level8, add a line or change its first column. The second column never changes.
//
//go:embed compat_text.tsv
var legacyTable string

var legacyFormats = sync.OnceValue(func() map[string]string {
	formats := map[string]string{}
	for line := range strings.Lines(legacyTable) {
		current, legacy, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		formats[current] = legacy
	}
	return formats
})

// sprintf formats text that is stored in the state, in the wording of the current level.
func (t *tx) sprintf(format string, args ...any) string {
	if !t.has(feature.StandardWording) {
		if legacy, ok := legacyFormats()[format]; ok {
			return fmt.Sprintf(legacy, args...)
		}
	}
	return fmt.Sprintf(format, args...)
}

// worded returns err in the wording of the current level, or nil if err is nil.
func (t *tx) worded(err error) *errs.Error {
	if err == nil || t.has(feature.StandardWording) {
		return errs.From(err)
	}
	return errs.From(err).Reworded(legacyFormats())
}

package cmd

import (
	"errors"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/errs"
	"kontiki/internal/base/input"
)

// parsedFlag converts a flag's argument with package input before pflag stores it.
type parsedFlag[T any] struct {
	pflag.Value
	parse  func(string) (T, error)
	format func(T) string
}

// Set implements pflag.Value.
func (f parsedFlag[T]) Set(text string) error {
	v, err := f.parse(text)
	if err != nil {
		e := errs.From(err)
		return errors.New(e.Message + "; " + e.Hint)
	}
	return f.Value.Set(f.format(v))
}

// acceptCommonValues makes a command's duration and boolean flags accept the same values as files and settings.
func acceptCommonValues(c *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "bool":
			f.Value = parsedFlag[bool]{f.Value, input.Bool, strconv.FormatBool}
		case "duration":
			f.Value = parsedFlag[time.Duration]{f.Value, input.Duration, time.Duration.String}
			if f.DefValue == "0s" {
				// For a custom flag type, pflag omits a zero default from the help only if it is spelled "0".
				f.DefValue = "0"
			}
		}
	}
	c.Flags().VisitAll(wrap)
	c.PersistentFlags().VisitAll(wrap)
	for _, sub := range c.Commands() {
		acceptCommonValues(sub)
	}
}

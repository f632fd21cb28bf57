package cmd

import (
	"fmt"
	"io"
	"os"
)

// checkArchiveOutput validates the --output of a command that writes an archive, and asks before a file is overwritten.
func (a *app) checkArchiveOutput(output string, yes bool) error {
	switch _, err := os.Lstat(output); {
	case output == "-" && a.Screen:
		return usage("specify a file with --output", "cannot write an archive to a terminal")
	case output == "-" && a.json:
		return usage("specify a file with --output", "--json cannot be used when the archive is written to standard output")
	case output != "-" && err == nil:
		return a.confirmOnTerminal(yes, fmt.Sprintf("Overwrite %s?", output))
	}
	return nil
}

// saveArchive downloads the archive of a volume to a file, or to standard output for "-".
func (a *app) saveArchive(output, volume string, download func(io.Writer) (int64, error)) error {
	if output == "-" {
		_, err := download(a.Out)
		return err
	}
	n, err := replaceWith(output, func(f *os.File) (int64, error) { return download(f) })
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]int64{"size": n})
	}
	a.say("Exported volume %s to %s (%s)", volume, output, size(n))
	return nil
}

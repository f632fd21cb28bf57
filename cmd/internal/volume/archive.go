package volume

import (
	"fmt"
	"io"
	"os"

	"kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
)

// CheckArchiveOutput validates the --output of a command that writes an archive, and asks before a file is overwritten.
func CheckArchiveOutput(a *cli.App, output string, yes bool) error {
	switch _, err := os.Lstat(output); {
	case output == "-" && a.Screen:
		return cli.Usage("specify a file with --output", "cannot write an archive to a terminal")
	case output == "-" && a.JSON:
		return cli.Usage("specify a file with --output", "--json cannot be used when the archive is written to standard output")
	case output != "-" && err == nil:
		return a.ConfirmOnTerminal(yes, fmt.Sprintf("Overwrite %s?", output))
	}
	return nil
}

// saveArchive downloads the archive of a volume to a file, or to standard output for "-".
func saveArchive(a *cli.App, output, volume string, download func(io.Writer) (int64, error)) error {
	if output == "-" {
		_, err := download(a.Out)
		return err
	}
	n, err := backup.ReplaceWith(output, func(f *os.File) (int64, error) { return download(f) })
	if err != nil {
		return err
	}
	return a.Result(map[string]int64{"size": n}, "Exported volume %s to %s (%s)", volume, output, cli.Size(n))
}

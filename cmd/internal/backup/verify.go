package backup

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/backup"
	"kontiki/internal/base/buildinfo"
)

// Verifier reads a backup and checks that it can be restored. How much it can check depends on the operating system.
type Verifier func(io.Reader, backup.Openers) (backup.Manifest, error)

func newBackupVerify(a *cli.App, verify Verifier) *cobra.Command {
	var key KeyFlags
	c := &cobra.Command{
		Use: "verify <file>", Short: "Check that a backup can be restored and show what it contains", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			with, err := Openers(a, key)
			if err != nil {
				return err
			}
			return verifyFile(a, args[0], with, verify)
		},
	}
	key.Add(c)
	return c
}

func verifyFile(a *cli.App, file string, with backup.Openers, verify Verifier) error {
	f, err := os.Open(file)
	if err != nil {
		return cli.Usage("specify a file that kontiki backup created", "failed to read the backup: %w", err)
	}
	defer f.Close()
	m, err := verify(f, with)
	if err != nil {
		return cli.ConfigError(err)
	}
	if m.Incomplete() {
		a.Notice("warning: the backup is intact, but incomplete; keep the earlier backups")
	}
	return printManifest(a, file, m)
}

// printManifest prints the manifest of a verified backup.
func printManifest(a *cli.App, file string, m backup.Manifest) error {
	if a.JSON {
		return a.PrintJSON(m)
	}
	return Show(a, file, m)
}

// readBackup reads an entire backup and returns its manifest.
func readBackup(r io.Reader, passphrase string) (backup.Manifest, error) {
	with, err := backup.With(passphrase, "")
	if err != nil {
		return backup.Manifest{}, err
	}
	return backup.Read(r, with, backup.Visitor{})
}

// volumesIn summarizes the volume data in a backup.
func volumesIn(m backup.Manifest) string {
	var bytes int64
	for _, d := range m.Data {
		bytes += d.Size
	}
	switch {
	case len(m.Data) > 0:
		return fmt.Sprintf("%s (one per project and node), %d bytes", cli.Count(len(m.Data), "archive", "archives"), bytes)
	case len(m.Volumes) > 0:
		return "no data"
	}
	return "none"
}

// Show prints the contents of a backup.
func Show(a *cli.App, file string, m backup.Manifest) error {
	var size int64
	for _, b := range m.Blobs {
		size += b.Size
	}
	content := fmt.Sprintf("%d blobs, %d bytes", len(m.Blobs), size)
	if m.StateOnly {
		content = "none: --state-only"
	}
	state := "complete"
	if m.Incomplete() {
		state = "incomplete"
	}
	err := a.Table(nil, [][]string{{"backup", file + ", " + state}, {"cluster", m.Cluster}, {"made", m.CreatedAt.Std().Local().Format(time.DateTime) + " by " + buildinfo.Display(m.Version)},
		{"log index", fmt.Sprint(m.Index)}, {"projects", fmt.Sprint(m.Projects)}, {"content", content}, {"volumes", volumesIn(m)}, {"nodes", strings.Join(m.Nodes, ", ")}})
	for _, v := range m.Volumes {
		if !m.Has(v) {
			a.Say("not included: data in volume %s (project %s, on %s)", errs.Clip(v.Path), v.Project, strings.Join(v.Nodes, ", "))
		}
	}
	for _, v := range m.Unmanaged {
		a.Say("not included: data in the host path or driver volume at %s (project %s, on %s)", errs.Clip(v.Path), v.Project, strings.Join(v.Nodes, ", "))
	}
	for _, image := range m.Images {
		switch {
		case image.Error != "":
			a.Say("image %s (project %s) could not be read: %s", image.Reference, image.Project, image.Error)
		case image.Digest == "":
			a.Say("requires a registry: image %s (project %s); to include it, back up with --images", image.Reference, image.Project)
		}
	}
	for _, why := range m.DataMissing {
		a.Say("volume data could not be read: %s", why)
	}
	if len(m.Missing) > 0 {
		a.Say("not included: %d deployment files (blobs) that were not available on any node; redeploy the affected projects", len(m.Missing))
	}
	return err
}

package cmd

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/internal/backup"
)

func newBackupKey(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "key <file>", Short: "Make a key that the cluster's own backups are encrypted for", Args: cobra.ExactArgs(1),
		Long: `Makes a key of age, writes it to a new file and shows its public half. The cluster gets that half only: whoever has the file opens the
backups, and with them has the whole cluster.

Keep the file outside the cluster, in two places. Without it no backup can be opened; one that is only on the machines that are saved is lost
with them.`,
		Example: `  kontiki backup key backup.key
  kontiki settings set backup_every=24h backup_at=02:30 backup_to=/mnt/backups/kontiki backup_recipients=age1…
  kontiki backup now`,
		RunE: func(_ *cobra.Command, args []string) error { return runBackupKey(a, args[0]) },
	}
}

func runBackupKey(a *app, file string) error {
	if _, err := os.Lstat(file); err == nil {
		return usage("give another name; a key that is replaced opens no backup any more", "there is a file %s already", file)
	}
	public, text, err := backup.NewKey(time.Now())
	if err != nil {
		return err
	}
	if _, err := replaceWith(file, func(f *os.File) (int64, error) { return io.Copy(f, strings.NewReader(text)) }); err != nil {
		return err
	}
	if whole, err := filepath.Abs(file); err == nil {
		file = whole
	}
	if a.json {
		return a.printJSON(map[string]string{"public": public, "file": file})
	}
	a.say("the private key is in %s. Keep it outside the cluster, in two places: without it no backup can be opened\n  next: kontiki settings set backup_recipients=%s backup_every=24h backup_to=…", file, public)
	_, err = io.WriteString(a.Out, public+"\n")
	return err
}

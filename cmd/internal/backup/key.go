package backup

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/backup"
)

func newBackupKey(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "key <file>", Short: "Generate an encryption key for scheduled backups", Args: cobra.ExactArgs(1),
		Long: `Generates an age key, writes it to a new file and prints the public key. The cluster only needs the public key. Anyone with the file can
decrypt the backups and gain full access to the cluster.

Keep two copies of the file outside the cluster. Backups cannot be decrypted without it, and a key that is stored only on the nodes is lost
with them.`,
		Example: `  kontiki backup key backup.key
  kontiki settings set backup_every=24h backup_at=02:30 backup_volumes=true backup_to=/mnt/backups/kontiki backup_recipients=age1…
  kontiki backup now`,
		RunE: func(_ *cobra.Command, args []string) error { return runBackupKey(a, args[0]) },
	}
}

func runBackupKey(a *cli.App, file string) error {
	if _, err := os.Lstat(file); err == nil {
		return cli.Usage("choose another file name; if you overwrite a key, backups encrypted with it cannot be decrypted", "file %s already exists", file)
	}
	public, text, err := backup.NewKey(time.Now())
	if err != nil {
		return err
	}
	if _, err := ReplaceWith(file, func(f *os.File) (int64, error) { return io.Copy(f, strings.NewReader(text)) }); err != nil {
		return err
	}
	if whole, err := filepath.Abs(file); err == nil {
		file = whole
	}
	if a.JSON {
		return a.PrintJSON(map[string]string{"public": public, "file": file})
	}
	a.Say("the private key is in %s. Keep two copies outside the cluster: backups cannot be decrypted without it\n  next: kontiki settings set backup_recipients=%s backup_every=24h backup_volumes=true backup_to=…", file, public)
	_, err = io.WriteString(a.Out, public+"\n")
	return err
}

// Package backup implements kontiki backup.
package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/backup"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/textfile"
)

type backupCmd struct {
	app        *cli.App
	recipients []string
	key        KeyFlags
	stateOnly  bool
	incomplete bool
	volumes    bool
	images     bool
	yes        bool
}

// KeyFlags select the key that encrypts or decrypts a backup.
type KeyFlags struct{ passphraseFile, identityFile string }

// Command returns kontiki backup.
func Command(a *cli.App, verify Verifier) *cobra.Command {
	b := &backupCmd{app: a}
	c := &cobra.Command{
		Use: "backup [file]", Short: "Back up the cluster's state, content and keys to an encrypted file", Args: cobra.MaximumNArgs(1),
		Long: `Backs up the running cluster to one file, through any node: its state, deployment content, certificate authority and secret keys. Use
kontiki restore to create a new cluster from the file.

The file is encrypted with a passphrase or, with --recipient, to age public keys. The default file name contains the current time. To write to
standard output, use "-" as the file name.

An existing file is replaced only once the new one is complete; on a terminal you are asked first. If a requested volume or a deployment's
content cannot be read, the command fails and writes nothing, unless --allow-incomplete is set.

--volumes includes volume data. Containers are paused briefly, for one project on one node at a time. Without --volumes, the command
lists the volumes that are left out.

--images includes the images that the live deployments have pulled from registries. Built and uploaded images are always included.
kontiki backup verify lists the images that a restore has to pull.

To set up scheduled backups, see kontiki backup key --help.`,
		Example: `  kontiki backup cluster.age
  kontiki backup --volumes cluster.age
  kontiki backup --recipient age1… - | ssh backup.example.org 'cat > cluster.age'
  kontiki backup verify cluster.age`,
		RunE: func(c *cobra.Command, args []string) error { return b.run(c.Context(), strings.Join(args, "")) },
	}
	c.Flags().StringSliceVar(&b.recipients, "recipient", nil, "encrypt with this age public `key` instead of a passphrase; repeatable")
	c.Flags().StringVar(&b.key.passphraseFile, "passphrase-file", "", "`file` with the passphrase, - for standard input")
	c.Flags().BoolVar(&b.stateOnly, "state-only", false, "omit deployment content; projects must be redeployed after a restore")
	c.Flags().BoolVar(&b.volumes, "volumes", false, "include volume data; containers are paused briefly")
	c.Flags().BoolVar(&b.images, "images", false, "include the images from registries, so that a restore needs no registry")
	c.Flags().BoolVar(&b.incomplete, "allow-incomplete", false, "write the backup even if some volumes or deployment content cannot be read")
	c.Flags().BoolVar(&b.yes, "yes", false, "overwrite an existing file without confirmation")
	c.AddCommand(newBackupVerify(a, verify), newBackupKey(a), newBackupNow(a), newBackupList(a), newBackupForget(a))
	return a.CleansUp(c)
}

func (b *backupCmd) run(ctx context.Context, file string) error {
	if err := b.checkDestination(file); err != nil {
		return err
	}
	in := api.Backup{Recipients: b.recipients, StateOnly: b.stateOnly, Volumes: b.volumes, Images: b.images, AllowIncomplete: b.incomplete}
	if len(b.recipients) == 0 {
		var err error
		if in.Passphrase, err = newPassphrase(b.app, b.key.passphraseFile); err != nil {
			return err
		}
	}
	if _, err := backup.For(in.Passphrase, in.Recipients); err != nil {
		return cli.ConfigError(err)
	}
	c, err := b.app.Client()
	if err != nil {
		return err
	}
	if file == "-" {
		_, lacks, err := c.Backup(ctx, in, b.app.Out)
		warnIncomplete(b.app, "the backup", lacks)
		return err
	}
	if file == "" {
		file = "kontiki-" + time.Now().UTC().Format("20060102T150405Z") + ".age"
	}
	var lacks string
	var m backup.Manifest
	size, err := ReplaceWith(file, func(f *os.File) (n int64, err error) {
		if n, lacks, err = c.Backup(ctx, in, f); err != nil || in.Passphrase == "" {
			return n, err
		}
		if _, err = f.Seek(0, io.SeekStart); err == nil {
			m, err = readBackup(f, in.Passphrase)
		}
		if err != nil {
			return n, errs.New(errs.Unavailable, "the downloaded backup is incomplete or corrupt: %s", errs.From(err).Message).WithHint("try again; if %s already existed, it was not changed", file)
		}
		return n, nil
	})
	if err != nil {
		return err
	}
	if in.Passphrase == "" {
		b.app.Say("saved %d bytes in %s; to check that your key can decrypt the backup, run kontiki backup verify --identity-file … %s", size, file, file)
		warnIncomplete(b.app, file, lacks)
		return nil
	}
	return printManifest(b.app, file, m)
}

// checkDestination rejects an unusable destination before the backup starts. On a terminal it asks before overwriting a file.
func (b *backupCmd) checkDestination(file string) error {
	info, err := os.Stat(file)
	switch {
	case file == "-" || err != nil:
		return nil // if there is a problem, creating the file reports it later
	case info.IsDir():
		return cli.Usage("specify a file name, not a folder", "%s is a folder", file)
	case !info.Mode().IsRegular():
		return cli.Usage("to write the backup to standard output: kontiki backup -", "%s is not a regular file", file)
	case !b.app.Terminal:
		return nil
	}
	return b.app.Confirm(b.yes, fmt.Sprintf("Replace %s?", file))
}

// ReplaceWith writes a file atomically, readable only by its owner. An existing file is replaced only if write
// succeeds. A pipe or device is refused, also as a link such as /dev/stdout.
func ReplaceWith(file string, write func(*os.File) (int64, error)) (int64, error) {
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() || filepath.Dir(file) == "/dev" {
		return 0, cli.Usage("specify a regular file, or - for standard output", "%s is not a regular file", file)
	}
	f, err := disk.CreateAtomic(file)
	if err != nil {
		return 0, cli.Usage("specify a file in a writable directory", "failed to write %s: %w", file, err)
	}
	defer f.Discard()
	n, err := write(f.File)
	if err == nil {
		err = f.Commit()
	}
	if err == nil {
		if failure := disk.SyncDir(filepath.Dir(file)); disk.IsDamaged(failure) { // some shares and write-only directories cannot be synced
			err = failure
		}
	}
	if disk.IsFull(err) {
		err = errs.New(errs.DiskFull, "%w", err).WithHint("free up disk space, or specify a file on another disk")
	}
	return n, err
}

// newPassphrase reads the passphrase for a new backup. At a prompt it must be typed twice.
func newPassphrase(a *cli.App, file string) (string, error) {
	first, err := a.Secret(file, "passphrase", false)
	if first != strings.TrimSpace(first) {
		a.Say("warning: the passphrase starts or ends with whitespace, which is not trimmed")
	}
	if err != nil || file != "" || !a.Terminal {
		return first, err
	}
	second, err := a.Secret("", "confirm passphrase", false)
	if err == nil && first != second {
		err = cli.Usage("enter the same passphrase twice", "the passphrases do not match")
	}
	return first, err
}

// Add adds the flags to c.
func (k *KeyFlags) Add(c *cobra.Command) {
	c.Flags().StringVar(&k.passphraseFile, "passphrase-file", "", "`file` with the passphrase, - for standard input")
	c.Flags().StringVar(&k.identityFile, "identity-file", "", "`file` with the age private key, instead of a passphrase")
}

// Openers returns the keys that may decrypt a backup.
func Openers(a *cli.App, k KeyFlags) (backup.Openers, error) {
	if k.identityFile != "" {
		text, err := textfile.Read(k.identityFile)
		if err != nil {
			return nil, cli.Usage("specify the file that age-keygen created", "failed to read the private key: %w", err)
		}
		with, err := backup.With("", string(text))
		return with, cli.ConfigError(err)
	}
	raw, err := a.RawSecret(k.passphraseFile, "passphrase")
	if err != nil {
		return nil, err
	}
	// Also try the passphrase as earlier versions used it. They did not decode the file, and JSON encoding replaced
	// each invalid byte with U+FFFD.
	candidates := []string{string([]rune(strings.TrimRight(string(raw), "\r\n")))}
	if passphrase, err := cli.DecodeSecret(raw, "passphrase", false); err == nil {
		candidates = slices.Compact([]string{passphrase, candidates[0], "\ufeff" + passphrase})
		// Also try it without surrounding whitespace, which copying and pasting may have added.
		if trimmed := strings.TrimSpace(passphrase); trimmed != passphrase && trimmed != "" {
			candidates = append(candidates, trimmed)
		}
	} else if candidates[0] == "" {
		return nil, cli.Usage("provide it in a file, on standard input or at the prompt; for a backup that was encrypted to a public key, use --identity-file", "the passphrase is empty")
	}
	var all backup.Openers
	for _, passphrase := range candidates {
		with, err := backup.With(passphrase, "")
		if err != nil {
			return nil, cli.ConfigError(err)
		}
		all = append(all, with...)
	}
	return all, nil
}

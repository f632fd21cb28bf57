package httpapi_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
)

func TestBackupDownload(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.Backup = func(context.Context, api.Backup) (func(io.Writer) error, string, error) {
			return func(w io.Writer) error { _, err := io.WriteString(w, "a backup"); return err }, "the data of the volumes of shop", nil
		}
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6})
	server := g.replicas[0].http
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+"/api/backup", strings.NewReader(`{"passphrase":"a long enough one"}`))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+adminSecret)
	req.Header.Set("Content-Type", api.ContentTypeJSON)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || string(body) != "a backup" {
		t.Errorf("%d %q: %v", res.StatusCode, body, err)
	}
	if lacks := res.Header.Get(api.HeaderLacks); lacks != "the data of the volumes of shop" {
		t.Errorf("it is said to lack %q", lacks)
	}
	if a := g.Audit(1); len(a) != 1 || a[0].Action != (fsm.BackupMade{}).Kind() || a[0].Actor == "" || a[0].Address == "" {
		t.Errorf("the audit has %+v", a)
	}
	c, err := client.New(client.Config{Addresses: []string{server.URL}, Token: adminSecret})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, _, err := c.Backup(t.Context(), api.Backup{Passphrase: "a long enough one"}, fullDisk{}); !errors.Is(err, syscall.ENOSPC) || errs.CodeOf(err) == errs.Unavailable {
		t.Errorf("a disk that is full here is told as %v", err)
	}
}

// A failure is the response until data has been sent. Afterwards the download must not look complete.
func TestBackupThatFailsEarlyReturnsItsError(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.Backup = func(_ context.Context, in api.Backup) (func(io.Writer) error, string, error) {
			return func(w io.Writer) error {
				if !in.StateOnly {
					_, _ = w.Write(make([]byte, 64<<10))
				}
				return errs.New(errs.Conflict, "a volume is missing")
			}, "", nil
		}
	})
	c := g.client(t, adminSecret, 0)
	if _, _, err := c.Backup(t.Context(), api.Backup{StateOnly: true}, io.Discard); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a failure before any data: %v", err)
	}
	if _, _, err := c.Backup(t.Context(), api.Backup{}, io.Discard); err == nil || errs.CodeOf(err) == errs.Conflict {
		t.Errorf("a failure after some data: %v", err)
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestOnlyAdminsChangeBackupRecipients(t *testing.T) {
	g := newGroup(t, 1, func(d *httpapi.Deps) {
		d.CheckRecipients = func(keys []string) error {
			if len(keys) > 1 {
				return errs.New(errs.Invalid, "a key is wrong").WithField("backup_recipients")
			}
			return nil
		}
	})
	g.must(t, fsm.ClusterLevel{Level: fsm.Level7})
	hash := sha256.Sum256([]byte("secret of an operator"))
	g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: "operator", Role: fsm.TokenLimited, Hash: hash[:], Grants: []fsm.Grant{{Role: fsm.Operator}}}})
	admin, operator := g.client(t, adminSecret, 0), g.client(t, "secret of an operator", 0)
	key := "age1qqqqqqqqqqqqqqqqqqqqqqqqq"
	change := map[string]any{"backup_to": "/backups", "backup_recipients": []string{key}}
	if _, err := operator.UpdateSettings(t.Context(), change); errs.CodeOf(err) != errs.Forbidden {
		t.Errorf("an operator: %v", err)
	}
	if _, err := admin.UpdateSettings(t.Context(), map[string]any{"backup_recipients": []string{key, key}}); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("keys that are none: %v", err)
	}
	if _, err := admin.UpdateSettings(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	if _, err := operator.UpdateSettings(t.Context(), map[string]any{"backup_every": "24h"}); err != nil {
		t.Errorf("an operator sets the schedule: %v", err)
	}
	asked, err := operator.AskBackup(t.Context())
	if err != nil || asked.State != fsm.BackupWaiting {
		t.Fatalf("%+v: %v", asked, err)
	}
	all, err := operator.Backups(t.Context())
	if err != nil || len(all.Items) != 1 || all.Items[0].ID != asked.ID || all.To != "/backups" || all.Last != nil || all.Next == 0 {
		t.Errorf("there is %+v: %v", all, err)
	}
	if err := operator.ForgetBackup(t.Context(), asked.Name); err != nil {
		t.Error(err)
	}
	if err := operator.ForgetBackup(t.Context(), asked.Name); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("one that is not there: %v", err)
	}
}

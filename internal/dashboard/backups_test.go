package dashboard_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/backup"
	"kontiki/internal/dashboard"
)

func TestBackupsAreScheduledWithAGeneratedKey(t *testing.T) {
	const page = "/settings/backups"
	c := newCluster(t)
	c.useNewestLevel(t)
	me := c.signIn(t)
	c.wantPage(t, page, "No backups yet", "Back up now")
	form := url.Values{"backup_every": {"24h"}, "backup_to": {"/mnt/<img src=x>"}, "generate": {"key"}}
	res, body := c.submit(t, me, page, page, form)
	check(t, "a new key", http.StatusOK, res, body)
	public := regexp.MustCompile(`value="(age1\w+)"`).FindStringSubmatch(body)
	if public == nil || !strings.Contains(body, "AGE-SECRET-KEY-") || !strings.Contains(body, `value="24h"`) || c.State().Settings().BackupTo != "" {
		t.Fatalf("the key is not shown, the input is lost, or it was saved too early:\n%s", body)
	}
	form.Del("generate")
	form.Set("backup_recipients", public[1])
	res, body = c.submit(t, me, page, page, form)
	wantRedirect(t, "save", res, body, page+"?saved")
	c.wantPage(t, page, "Every 24h", "AGE-SECRET-KEY-")
	res, body = c.submit(t, me, page, "/backups", nil)
	wantRedirect(t, "back up now", res, body, page)
	if c.State().OpenBackup() == nil {
		t.Fatal("no backup was started")
	}
	c.wantPage(t, page, c.State().OpenBackup().Name, "No backups yet")

	id := c.State().OpenBackup().ID
	c.Must(t, fsm.BackupOrder{ID: id, Node: "n1", Attempt: 1},
		fsm.BackupReport{ID: id, Attempt: 1, At: fsm.Now(), Size: 1, Digest: digest, Lacks: "the data of the volumes of shop"})
	_, body = c.get(t, page)
	const label = `<span class="st warning">no volume data</span>`
	wantText(t, page, body, label+"</dd>", label+"</td>")
}

func TestBackupDownload(t *testing.T) {
	c := newClusterWithKeys(t)
	const good = "correct horse battery"
	admin := c.signIn(t)
	for _, row := range []struct {
		as                 *http.Cookie
		passphrase, repeat string
		status             int
	}{
		{admin, good, good + "!", http.StatusBadRequest}, {admin, "tiny", "tiny", http.StatusBadRequest},
		{c.as(t, fsm.Grant{Role: fsm.Operator}), good, good, http.StatusForbidden},
	} {
		res, body := c.postForm(t, row.as, "/backups/download", url.Values{"passphrase": {row.passphrase}, "again": {row.repeat}})
		check(t, row.repeat, row.status, res, body)
		if strings.Contains(body, row.passphrase) || res.Header.Get("Content-Disposition") != "" {
			t.Errorf("the error contains the passphrase, or is an attachment: %v", res.Header)
		}
	}
	res, body := c.postForm(t, admin, "/backups/download", url.Values{"passphrase": {good}, "again": {good}, "volumes": {"on"}})
	if !strings.HasPrefix(res.Header.Get("Content-Disposition"), "attachment") || body != "backup with volumes: true" {
		t.Errorf("the download is %v %q", res.Header, body)
	}
	wantText(t, "the form", c.text(t, admin, "/settings/backups"), "the backup has no volume data", "Host paths and volumes with a driver are never included")

	c.unreachable = "n2"
	res, body = c.postForm(t, admin, "/backups/download", url.Values{"passphrase": {good}, "again": {good}, "volumes": {"on"}})
	check(t, "an incomplete backup", http.StatusConflict, res, body)
	wantText(t, "the refusal", textOf(body), "the volumes of shop", "requires the CLI", "kontiki backup --allow-incomplete --volumes cluster.age")
}

func TestBackupDownloadRequiresHTTP11(t *testing.T) {
	c := newClusterWithKeys(t)
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://kontiki.example.org/backups/download",
		strings.NewReader("passphrase=a+long+enough+one&again=a+long+enough+one"))
	r.Proto, r.ProtoMinor = "HTTP/1.0", 0
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.AddCookie(c.signIn(t))
	res, body := c.do(t, r)
	check(t, "the download", http.StatusBadRequest, res, body)
	wantText(t, "the download", body, "proxy_http_version 1.1")
}

// newClusterWithKeys returns a cluster whose API can also create backups and join tokens.
func newClusterWithKeys(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	c.useNewestLevel(t)
	d := httpapi.Deps{Replica: c, Members: c, Node: c,
		Monitor:   leaderStatus{c},
		JoinToken: func(secret string) string { return "join-" + secret },
		Backup: func(_ context.Context, in api.Backup) (func(io.Writer) error, string, error) {
			if c.unreachable != "" {
				return nil, "", api.IncompleteBackup("the volumes of shop")
			}
			_, err := backup.For(in.Passphrase, in.Recipients)
			return func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "backup with volumes: %t", in.Volumes)
				return err
			}, "", err
		}}
	c.site = dashboard.New(httpapi.New(d))
	return c
}

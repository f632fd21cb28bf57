package cmd

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
)

// backupArgs writes a backup in which project shop has the volume data. It returns the arguments that name and decrypt the file.
func backupArgs(t *testing.T, c backup.Content, jobs ...fsm.JobSpec) []string {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	log, spec := fsmtest.NewReplicated(t, 1), fsm.DefaultSpec()
	spec.Jobs, spec.Container.Volumes = jobs, []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "shop", "n1", spec)
	var state, file bytes.Buffer
	size, err := log.Snapshot().(*fsm.Snapshot).WriteTo(&state)
	check(err)
	c.State, c.StateSize = &state, size
	content := map[string]string{}
	for i, d := range c.Data {
		c.Data[i].Digest, c.Data[i].Size = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(d.Node))), int64(len(d.Node))
		content[c.Data[i].Digest] = d.Node
	}
	c.Blob = func(b backup.Blob) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(content[b.Digest])), nil
	}
	public, private, err := backup.NewKey(time.Now())
	check(err)
	to, err := backup.For("", []string{public})
	check(err)
	check(backup.Write(&file, to, c))
	return []string{clitest.WriteFile(t, "cluster.age", file.String()), "--identity-file", clitest.WriteFile(t, "key", private)}
}

func TestVolumeRestoreUploadsEveryArchiveThatANodeNeeds(t *testing.T) {
	file := backupArgs(t, backup.Content{Data: []backup.VolumeData{
		{Project: "shop", Node: "n1", Names: []string{"a"}}, {Project: "shop", Node: "n2", Names: []string{"b"}}, {Project: "shop", Node: "n4", Names: []string{"c", "d"}}}})
	var mu sync.Mutex
	var uploads []string
	env := respondingNode(t, func(r *http.Request) any {
		mu.Lock()
		defer mu.Unlock()
		if r.Method == http.MethodPost {
			uploads = append(uploads, r.URL.Query().Get("node")+":"+r.URL.Query().Get("name"))
		}
		var out api.Volumes
		for _, v := range [][2]string{{"a", "n3"}, {"b", "n3"}, {"c", "n4"}, {"d", "n4"}} {
			out.Items = append(out.Items, api.Volume{Name: v[0], Node: v[1], Status: api.VolumeMissing})
		}
		return out
	})
	code, _, messages := cmdline{args: append([]string{"volume", "restore", "--yes", "shop"}, file...), env: env}.run(t)
	if code != cli.ExitOK || !slices.Equal(uploads, []string{"n3:a", "n3:b", "n4:"}) {
		t.Errorf("it uploads %q, exits with %d and prints %q", uploads, code, messages)
	}
}

func TestProjectRestoreWarnsOfDataInTheTrash(t *testing.T) {
	args := append([]string{"projects", "restore", "--no-snapshots", "shop"}, backupArgs(t, backup.Content{})...)
	trash := api.Trash{Items: []api.TrashEntry{{ID: "kept", Name: "data", Reason: fsm.TrashedWithProject, UndoesDeletion: true, Size: 4096, Measured: true, ExpiresAt: 86_400_000},
		{ID: "purging", Name: "data", Purging: true}, {ID: "other", Name: "other"}}}
	// Without a terminal, the command ends at the confirmation.
	code, _, messages := cmdline{args: args, env: respondingNode(t, func(*http.Request) any { return trash })}.run(t)
	if code != cli.ExitUsage || strings.Count(messages, "trash restore") != 1 || !strings.Contains(messages, "kontiki volume trash restore kept") || !strings.Contains(messages, "1970-01-02") ||
		!strings.Contains(messages, fsm.TrashedWithProject) || !strings.Contains(messages, cli.Size(4096)) {
		t.Errorf("it exits with %d and prints %q", code, messages)
	}
	older := respondingNode(t, func(*http.Request) any { return errs.New(errs.NotFound, "no such route") })
	if code, _, messages := (cmdline{args: args, env: older}).run(t); code != cli.ExitUsage {
		t.Errorf("if the cluster has no trash, it exits with %d and prints %q", code, messages)
	}
}

func TestAStoppedRestoreRequiresAClusterThatCanStopJobs(t *testing.T) {
	args := append([]string{"projects", "restore", "--no-snapshots", "--stopped", "shop"}, backupArgs(t, backup.Content{}, fsm.JobSpec{Name: "mail", Command: []string{"send"}})...)
	for level, refused := range map[fsm.Level]bool{fsm.Level8: true, fsm.Level9: false} {
		_, _, messages := cmdline{args: args, env: respondingNode(t, func(*http.Request) any { return api.Me{Level: level} })}.run(t)
		if strings.Contains(messages, "cannot keep these jobs stopped: mail") != refused {
			t.Errorf("at level %d, it prints %q", level, messages)
		}
	}
}

func TestAProjectIsNotRestoredIntoAnEarlierVersion(t *testing.T) {
	args := append([]string{"projects", "restore", "--no-snapshots", "shop"}, backupArgs(t, backup.Content{Level: fsm.Level9})...)
	for level, refused := range map[fsm.Level]bool{fsm.Level8: true, fsm.Level9: false} {
		_, _, messages := cmdline{args: args, env: respondingNode(t, func(*http.Request) any { return api.Me{Level: level} })}.run(t)
		if strings.Contains(messages, "could omit some of its settings") != refused {
			t.Errorf("at level %d, it prints %q", level, messages)
		}
	}
}

func TestBackupNowDoesNotCountABackupThatIsAlreadyRunning(t *testing.T) {
	for _, tt := range []struct {
		flags string
		ends  fsm.BackupState
		want  string
	}{
		{"", fsm.BackupWhole, "new.age"},
		{"", fsm.BackupFailed, "new.age"},
		{"--detach", fsm.BackupWhole, "no new backup was started"},
	} {
		var mu sync.Mutex
		next := fsm.Backup{ID: "old", Name: "old.age", State: fsm.BackupRunning}
		env := respondingNode(t, func(r *http.Request) any {
			mu.Lock()
			defer mu.Unlock()
			if r.Method == http.MethodPost {
				return next
			}
			next = fsm.Backup{ID: "new", Name: "new.age", State: fsm.BackupWaiting}
			return map[string]any{"items": []fsm.Backup{{ID: "old", Name: "old.age", State: tt.ends, Failures: 1}, {ID: "new", Name: "new.age", State: fsm.BackupWhole}}}
		})
		code, _, messages := cmdline{args: strings.Fields("backup now " + tt.flags), env: env}.run(t)
		if code != cli.ExitOK || !strings.Contains(messages, "old.age is already running") || !strings.Contains(messages, tt.want) {
			t.Errorf("%+v: it exits with %d and prints %q", tt, code, messages)
		}
	}
}

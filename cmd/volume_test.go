package cmd

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// respondingNode returns the environment for a node that responds with the value or the error that respond returns.
func respondingNode(t *testing.T, respond func(*http.Request) any) map[string]string {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		response := respond(r)
		if e, ok := response.(*errs.Error); ok {
			w.WriteHeader(errs.Status(e.Code))
			response = api.ErrorBody{Error: api.Error{Error: *e}}
		}
		if err := json.NewEncoder(w).Encode(response); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(node.Close)
	return map[string]string{"KONTIKI_SERVER": node.URL, "KONTIKI_TOKEN": "x"}
}

func TestVolumeCommandsAcceptComposeNames(t *testing.T) {
	env := respondingNode(t, func(r *http.Request) any {
		if r.URL.Path == "/api/projects/shop/volumes" {
			return api.Volumes{Items: []api.Volume{{Name: "db-data", Node: "n1", Status: api.VolumeMissing}}}
		}
		return errs.New(errs.Conflict, "received %s", r.URL.RequestURI())
	})
	for line, want := range map[string]string{
		"delete shop db_data":                      "name=db-data",
		"delete shop image.var-lib":                "name=image.var-lib",
		"import shop DB_Data - --yes":              "volume=db-data",
		"move shop --volume db_data":               "volume=db-data",
		"accept-empty shop --volume db_data --yes": "received /api/projects/shop/volumes/accept-empty",
	} {
		if _, _, problems := (cmdline{args: strings.Fields("volume " + line), env: env}).run(t); !strings.Contains(problems, want) {
			t.Errorf("kontiki volume %s: %q is not in\n%s", line, want, problems)
		}
	}
}

func TestVolumeImportSuggestsOnlyItsOwnFlags(t *testing.T) {
	for want, refusal := range map[string]*errs.Error{
		"next: list the volumes: kontiki volume list shop": errs.New(errs.NotFound, "no volume").WithHint("select a volume with --volume"),
		"next: use --to to select the replica":             errs.New(errs.Conflict, "several nodes").WithHint("use --volume to select one volume, or --to"),
		"next: wait":                                       errs.New(errs.Conflict, "busy").WithHint("wait"),
	} {
		env := respondingNode(t, func(*http.Request) any { return refusal })
		code, _, problems := cmdline{args: strings.Fields("volume import shop data - --yes"), env: env}.run(t)
		if code != cli.ExitCode(refusal) || !strings.Contains(problems, refusal.Message) || !strings.Contains(problems, want) || strings.Contains(problems, "--volume") {
			t.Errorf("exit code %d, want %q in\n%s", code, want, problems)
		}
	}
}

func TestDeleteSnapshotNamesTheSnapshotThatWasShown(t *testing.T) {
	for conditional, want := range map[bool]string{true: `received "create_index=70"`, false: `received ""`} {
		env := respondingNode(t, func(r *http.Request) any {
			if r.Method == http.MethodGet {
				return api.Snapshots{Items: []fsm.VolumeSnapshot{{Number: 3, CreateIndex: 70}}, ConditionalDelete: conditional}
			}
			return errs.New(errs.Conflict, "received %q", r.URL.RawQuery)
		})
		if _, _, problems := (cmdline{args: strings.Fields("volume delete-snapshot db 3"), env: env, in: "y\n", terminal: true}).run(t); !strings.Contains(problems, want) {
			t.Errorf("%q is not in\n%s", want, problems)
		}
	}
}

func TestTrashListDoesNotCallAHiddenTrashEmpty(t *testing.T) {
	for limited, want := range map[bool]string{true: "require a role on the whole cluster", false: "The trash is empty."} {
		env := respondingNode(t, func(*http.Request) any { return api.Trash{Limited: limited} })
		if _, out, problems := (cmdline{args: strings.Fields("volume trash list"), env: env}).run(t); !strings.Contains(out+problems, want) {
			t.Errorf("%q is not in\n%s%s", want, out, problems)
		}
	}
}

func TestVolumeListSaysWhichSnapshotItSkips(t *testing.T) {
	env := respondingNode(t, func(*http.Request) any {
		return api.Volumes{Items: []api.Volume{{Project: "shop", Name: "data", Status: api.VolumeMissing, Snapshot: &fsm.VolumeSnapshot{Number: 1}, SkippedSnapshot: 2}}}
	})
	_, out, problems := (cmdline{args: strings.Fields("volume list shop"), env: env}).run(t)
	for _, want := range []string{"has a newer snapshot, 2,", "restore shop --snapshot 2 --volume data", "newest available snapshot:\n  kontiki volume restore shop --snapshot 1 --volume data"} {
		if !strings.Contains(out+problems, want) {
			t.Errorf("%q is not in\n%s%s", want, out, problems)
		}
	}
}

func TestAMissingDatabaseIsRestoredWithItsWAL(t *testing.T) {
	const command = "kontiki db restore shop db --at latest --switch"
	v := fsm.VolumeSnapshot{Number: 1, Volumes: []string{"data"}}
	env := respondingNode(t, func(r *http.Request) any {
		if strings.HasSuffix(r.URL.Path, "/snapshots") {
			return api.Snapshots{Items: []fsm.VolumeSnapshot{v}}
		}
		return api.Volumes{Items: []api.Volume{{Project: "shop", Name: "data", Status: api.VolumeMissing, Snapshot: &v, RollForward: command}}}
	})
	for _, args := range []string{"volume list shop", "volume restore shop --snapshot 1", "volume accept-empty shop"} {
		if _, out, problems := (cmdline{args: strings.Fields(args), env: env}).run(t); !strings.Contains(out+problems, command) {
			t.Errorf("kontiki %s prints\n%s%s", args, out, problems)
		}
	}
}

func TestVolumeListDoesNotSuggestASnapshotThatFails(t *testing.T) {
	env := respondingNode(t, func(*http.Request) any {
		return api.Volumes{Items: []api.Volume{{Project: "shop", Name: "data", Status: api.VolumeMissing, Snapshot: &fsm.VolumeSnapshot{Number: 2}, RestoreError: "snapshot 2 is damaged"}}}
	})
	_, out, problems := (cmdline{args: strings.Fields("volume list shop"), env: env}).run(t)
	if out += problems; strings.Contains(out, "--snapshot 2") || !strings.Contains(out, "kontiki volume snapshots shop") {
		t.Error(out)
	}
}

func TestTrashCommandsMarkAnEstimatedSize(t *testing.T) {
	for _, measured := range []bool{false, true} {
		env := respondingNode(t, func(*http.Request) any {
			return api.Trash{Items: []api.TrashEntry{{ID: "e1", Project: "shop", Name: "data", Size: 4096, Measured: measured}}}
		})
		for _, command := range []string{"list", "restore e1 --yes", "purge e1 --yes"} {
			_, out, problems := (cmdline{args: strings.Fields("volume trash " + command), env: env}).run(t)
			if out += problems; !strings.Contains(out, cli.Size(4096)) || strings.Contains(out, "at its last snapshot") == measured {
				t.Errorf("%s, measured %t:\n%s", command, measured, out)
			}
		}
	}
}

func TestAMissingVolumeIsOfferedItsNewerStaleCopies(t *testing.T) {
	stale := func(node string, since fsm.Time) api.StaleVolume {
		return api.StaleVolume{Name: "data", Node: node, Generation: 1, Since: since}
	}
	env := respondingNode(t, func(*http.Request) any {
		return api.Volumes{Items: []api.Volume{{Project: "shop", Name: "data", Status: api.VolumeMissing, Snapshot: &fsm.VolumeSnapshot{Number: 1, CreatedAt: 2000}}},
			Stale: []api.StaleVolume{stale("n2", 1000), stale("n3", 3000)}}
	})
	_, _, text := (cmdline{args: strings.Fields("volume list shop"), env: env}).run(t)
	if !strings.Contains(text, "kontiki volume restore shop --stale --volume data --node n3 --generation 1") || strings.Contains(text, "--node n2") {
		t.Error(text)
	}
}

func TestARepeatedTrashRestoreDoesNotReplaceTheRestoredVolume(t *testing.T) {
	env := respondingNode(t, func(r *http.Request) any {
		if r.URL.Path == "/api/projects/shop" {
			return fsm.Project{Name: "shop", Volumes: []fsm.VolumeRecord{{Name: "data", Epoch: 1}}}
		}
		return api.Trash{Items: []api.TrashEntry{{ID: "e1", Project: "shop", Name: "data", Reason: fsm.TrashedWithProject, UndoesDeletion: true}}}
	})
	for selection, want := range map[string]string{"--project shop": "has already been restored", "e1": "move the current volume"} {
		if _, _, problems := (cmdline{args: strings.Fields("volume trash restore --yes " + selection), env: env}).run(t); !strings.Contains(problems, want) {
			t.Errorf("%q is not in\n%s", want, problems)
		}
	}
}

func TestATrashRestoreChoosesTheCurrentCopyOfEachVolume(t *testing.T) {
	entry := func(id, name, reason string, deletion uint64) api.TrashEntry {
		return api.TrashEntry{ID: id, Project: "shop", Name: name, Node: "of-" + id, Reason: reason, CreateIndex: deletion, ProjectDeleted: true}
	}
	stale := fsm.TrashedStale + "moved"
	for name, c := range map[string]struct{ args, chosen, unreachable, want, unwanted string }{
		"the primary":            {"--project shop", "primary files", "", "db on of-primary .*\n.* files on of-files", "standby|outdated|more than once"},
		"a standby":              {"--project shop", "first files", "primary", "db on of-first .*\n! this is a standby's copy.*\n.* files on of-files", "of-old|of-primary|outdated"},
		"two deletions":          {"--project shop", "old primary", "", "more than once", "of-old"},
		"no standby":             {"--project shop", "primary files", "primary first second", "(?s)skips entry stale .*db on of-primary", "of-old|of-first"},
		"a part of the deletion": {"first", "primary files", "", "stay in the trash: files\\.", "restore volume db on of-primary"},
		"a worse copy":           {"primary files", "first files", "primary", "best available copy of volume db is entry first", "stay in the trash"},
		"a stale copy":           {"stale files", "primary files", "", "already outdated", "stay in the trash"},
	} {
		trash := api.Trash{Items: []api.TrashEntry{entry("old", "db", fsm.TrashedStandby, 1), entry("old-stale", "db", stale, 1), entry("stale", "db", stale, 2),
			entry("first", "db", fsm.TrashedStandby, 2), entry("primary", "db", fsm.TrashedWithProject, 2), entry("second", "db", fsm.TrashedStandby, 2),
			entry("files", "files", fsm.TrashedWithProject, 2)}}
		for i, e := range trash.Items {
			trash.Items[i].Unreachable = slices.Contains(strings.Fields(c.unreachable), e.ID)
			trash.Items[i].UndoesDeletion = slices.Contains(strings.Fields(c.chosen), e.ID)
		}
		env := respondingNode(t, func(*http.Request) any { return trash })
		_, _, plan := (cmdline{args: strings.Fields("volume trash restore " + c.args), env: env}).run(t)
		if !regexp.MustCompile(c.want).MatchString(plan) || regexp.MustCompile(c.unwanted).MatchString(plan) {
			t.Errorf("%s:\n%s", name, plan)
		}
	}
}

func TestATrashRestoreIntoAProjectWithSnapshotsAdvisesABackup(t *testing.T) {
	for _, want := range []bool{false, true} {
		env := respondingNode(t, func(*http.Request) any {
			return api.Trash{Items: []api.TrashEntry{{ID: "e1", Project: "shop", Name: "data", ProjectDeleted: true, OtherSnapshots: want}}}
		})
		if _, _, problems := (cmdline{args: strings.Fields("volume trash restore --yes e1"), env: env}).run(t); strings.Contains(problems, "kontiki backup") != want {
			t.Errorf("with other snapshots: %t\n%s", want, problems)
		}
	}
}

func TestATrashRestoreWarnsOfAnUnreachableNode(t *testing.T) {
	env := respondingNode(t, func(*http.Request) any {
		return api.Trash{Items: []api.TrashEntry{{ID: "e1", Project: "shop", Name: "data", Node: "n2", Unreachable: true}}}
	})
	if _, _, problems := (cmdline{args: strings.Fields("volume trash restore --yes e1"), env: env}).run(t); !strings.Contains(problems, "node n2 is unreachable") {
		t.Error(problems)
	}
}

func TestARestoreWaitsForACopyOfItsData(t *testing.T) {
	for _, line := range []string{"volume import shop data - --yes", "volume trash restore --yes e1"} {
		for outcome, want := range map[string]struct {
			code int
			text string
		}{"copied": {}, "failed": {cli.ExitOK, "cannot fail over"}, "interrupted": {cli.ExitInterrupted, "the data is restored"}} {
			ctx, cancel := context.WithCancel(t.Context())
			var polls atomic.Int32
			done := &fsm.Restore{ID: "r", Phase: fsm.RestoreComplete, Node: "n1", Volumes: []string{"data"}}
			env := respondingNode(t, func(r *http.Request) any {
				switch {
				case strings.HasSuffix(r.URL.Path, "/peers"):
					ready := api.Peer{State: fsm.NodeReady}
					return api.Page[api.Peer]{Items: []api.Peer{ready, ready}}
				case strings.HasSuffix(r.URL.Path, "/trash"):
					return api.Trash{Items: []api.TrashEntry{{ID: "e1", Project: "shop", Name: "data", Node: "n1"}}}
				}
				v := fsm.VolumeSnapshot{Number: 1, Node: "n1", Volumes: done.Volumes, Status: fsm.SnapshotPending}
				if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/snapshots") && polls.Add(1) > 2 {
					switch outcome {
					case "copied":
						v.Status, v.Copies = fsm.SnapshotComplete, []string{"n1", "n2"}
					case "failed":
						v.Status = fsm.SnapshotFailed
					default:
						cancel()
					}
				}
				return api.Snapshots{Items: []fsm.VolumeSnapshot{v}, Restore: done}
			})
			var problems strings.Builder
			code := Execute(ctx, strings.Fields(line), cli.Env{In: strings.NewReader(""), Out: io.Discard, Err: &problems, Getenv: func(key string) string { return env[key] }})
			warned := strings.Contains(problems.String(), "cannot fail over")
			if cancel(); code != want.code || polls.Load() != 3 || !strings.Contains(problems.String(), want.text) || warned != (outcome == "failed") {
				t.Errorf("%s, %s: exit code %d after %d requests for the snapshots:\n%s", line, outcome, code, polls.Load(), &problems)
			}
		}
	}
}

func TestAnInterruptedCommandSaysWhatContinues(t *testing.T) {
	for line, want := range map[string]string{
		"volume snapshot shop": "the snapshot continues",
		"db restore shop --at 2026-01-02T03:04:05Z --switch --yes": "changes no database",
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var started atomic.Bool
		env := respondingNode(t, func(r *http.Request) any {
			if started.Load() {
				cancel()
			}
			started.CompareAndSwap(false, r.Method == http.MethodPost)
			pending := fsm.VolumeSnapshot{Number: 1, Status: fsm.SnapshotPending, Recovered: &fsm.PointInTime{}}
			if strings.HasSuffix(r.URL.Path, "/snapshots") {
				return api.Snapshots{Items: []fsm.VolumeSnapshot{pending}}
			}
			return pending
		})
		var problems strings.Builder
		code := Execute(ctx, strings.Fields(line), cli.Env{Out: io.Discard, Err: &problems, Getenv: func(key string) string { return env[key] }})
		if cancel(); code != cli.ExitInterrupted || !strings.Contains(problems.String(), want) {
			t.Errorf("%s: exit code %d:\n%s", line, code, &problems)
		}
	}
}

func TestAnUnknownRouteSuggestsAnUpgrade(t *testing.T) {
	env := respondingNode(t, func(r *http.Request) any { return errs.New(errs.NotFound, "API path %s not found", r.URL.Path) })
	if code, _, problems := (cmdline{args: strings.Fields("volume trash list shop"), env: env}).run(t); code != cli.ExitNotFound || !strings.Contains(problems, "kontiki upgrade") {
		t.Errorf("exit code %d:\n%s", code, problems)
	}
}

func TestARetriedSwitchoverSucceeds(t *testing.T) {
	var switched atomic.Bool
	env := respondingNode(t, func(r *http.Request) any {
		if switched.CompareAndSwap(false, r.Method == http.MethodPost); switched.Load() {
			return api.Replication{Project: "shop", Service: "db", Primary: "n2", Writable: true}
		}
		return api.Replication{Project: "shop", Service: "db", Primary: "n1", Writable: true}
	})
	if code, _, problems := (cmdline{args: strings.Fields("db switchover shop db"), env: env}).run(t); code != cli.ExitOK {
		t.Errorf("exit code %d:\n%s", code, problems)
	}
}

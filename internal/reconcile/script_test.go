package reconcile

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

var rewrite = flag.Bool("rewrite", false, "write what Plan gives into testdata instead of comparing with it")

// The files in testdata hold cases separated by blank lines. Each case has comments that explain it, lines that set up
// a state and an observation (see script.verbs), "----", and the commands that Plan returns.
func TestPlanScripts(t *testing.T) {
	for _, file := range scripts(t) {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var out []string
			for input := range inputs(string(text)) {
				out = append(out, input+"----\n"+runScript(t, input))
			}
			got := strings.TrimRight(strings.Join(out, "\n"), "\n") + "\n"
			if *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if diff := gocmp.Diff(string(text), got); diff != "" {
				t.Errorf("Plan gives other commands than %s says (-rewrite takes them over):\n%s", file, diff)
			}
		})
	}
}

func scripts(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	return files
}

// inputs returns the cases of a file without their expected output.
func inputs(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for c := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
			if input, _, _ := strings.Cut(c, "----"); !yield(input) {
				return
			}
		}
	}
}

func runScript(t *testing.T, input string) string {
	s := played(t, input)
	bodies := Plan(s.w.f.State(), s.o)
	lines := s.w.describe(bodies)
	checkPlan(t, s.w, s.o, bodies)
	return strings.Join(append(lines, ""), "\n")
}

// played returns a script whose lines have been executed.
func played(t *testing.T, input string) *script {
	t.Helper()
	s := &script{t: t, settings: fsm.DefaultSettings(), o: Observation{Silent: map[string]time.Duration{}, Leaving: map[string]time.Duration{},
		Idle: map[string]time.Duration{}, InStep: map[StepID]time.Duration{}, Scope: map[string]bool{}}}
	for line := range strings.Lines(input) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		if err := s.line(words[0], words[1:]); err != nil {
			t.Fatalf("%s: %v", strings.TrimSpace(line), err)
		}
	}
	s.wholes()
	return s
}

// script executes the lines of one case.
type script struct {
	t        *testing.T
	w        *world
	settings fsm.Settings
	o        Observation
}

func (s *script) line(verb string, args []string) error {
	if verb == "settings" {
		return s.set(args)
	}
	if verb == "nodes" {
		s.w = newWorld(s.t, s.settings, args...)
		for _, n := range args {
			s.o.Silent[n] = 0
		}
		return nil
	}
	if s.w == nil {
		return errors.New("there are no nodes yet")
	}
	do, ok := s.verbs()[verb]
	if !ok {
		do, ok = s.appVerbs()[verb]
	}
	if !ok {
		do, ok = s.keepVerbs()[verb]
	}
	if !ok {
		return errors.New("there is no such verb")
	}
	return do(args)
}

// verbs returns the script verbs. args are the remaining words of a line.
func (s *script) verbs() map[string]func(args []string) error {
	w := s.w
	return map[string]func(args []string) error{
		// queue <deployment> <project> <replicas> <holder>…
		"queue": func(a []string) error {
			n, err := fsm.ParseReplicas(a[2])
			if err == nil {
				w.create(a[0], a[1], n, a[3:]...)
			}
			return err
		},
		"start": func(a []string) error { // start <deployment> <builder> <target>…
			return w.try(fsm.DeploymentStart{ID: w.id(a[0]), Builder: a[1], Targets: a[2:]})
		},
		"upgrade": func([]string) error { return w.try(fsm.ClusterLevel{Level: fsm.LevelNewest}) },
		"build": func(a []string) error { // build <deployment> <builder>: it starts, and awaits placement once it has its image
			err := w.try(fsm.DeploymentStart{ID: w.id(a[0]), Builder: a[1], Targets: a[1:], PlaceLater: true})
			for err == nil && !w.deployment(a[0]).AwaitsPlacement() {
				err = w.report(a[0], a[1], nil)
			}
			return err
		},
		"rejected": func(a []string) error { // rejected <deployment> <count>: its placement was rejected that many times
			count, err := strconv.Atoi(a[1])
			s.o.Rejected = map[string]Rejections{w.id(a[0]): {Count: count, Reason: "outdated"}}
			return err
		},
		"assign": func(a []string) error { // assign <deployment> <builder> <target>…
			d := w.deployment(a[0])
			return w.try(fsm.DeploymentAssign{ID: d.ID, Phase: d.Phase, Builder: a[1], Targets: a[2:], Reason: "told"})
		},
		"until": func(a []string) error { w.until(a[0], fsm.Phase(a[1])); return nil }, // until <deployment> <phase>
		"done":  func(a []string) error { return w.report(a[0], a[1], nil) },           // done <deployment> <node>
		"fail":  s.fail,
		"node": func(a []string) error {
			return w.try(fsm.NodeStatus{ID: a[0], State: fsm.NodeState(a[1]), Reason: "told"})
		},
		"remove": func(a []string) error { // the complete removal
			delete(s.o.Silent, a[0])
			if err := w.try(fsm.NodeRemove{ID: a[0]}); err != nil || w.f.State().Node(a[0]) == nil {
				return err
			}
			return w.try(fsm.NodeLeft{ID: a[0]})
		},
		"leave": s.leave,
		"holds": func(a []string) error { // holds <blob> <node>…
			for _, n := range a[1:] {
				if err := w.try(fsm.BlobHeld{Digest: w.digest(a[0]), Size: 1, Node: n}); err != nil {
					return err
				}
			}
			return nil
		},
		"held": func(a []string) error { // held <node> <count> <of>
			count, _ := strconv.Atoi(a[1])
			of, err := strconv.Atoi(a[2])
			return errors.Join(err, w.try(fsm.RemovalsHold{Node: a[0], Count: count, Of: of}))
		},
		"confirm": func(a []string) error { // confirm <node> <count>
			count, err := strconv.Atoi(a[1])
			return errors.Join(err, w.try(fsm.RemovalsConfirm{Node: a[0], Count: count}))
		},
		"delete": func(a []string) error { return w.try(fsm.ProjectDelete{Name: a[0]}) }, // delete <project>
		// repair <kind> <node> <project or -> <deployment or ->
		"repair": func(a []string) error {
			return w.try(fsm.RepairOrder{Repair: fsm.RepairKind(a[0]), Node: a[1], Project: a[2], Deployment: w.id(a[3])})
		},
		// inventory <node> <project> <deployment> <part that is there>…
		"inventory": func(a []string) error {
			has := func(part string) bool { return slices.Contains(a[3:], part) }
			s.says(a[0], func(r *inventory.Report) {
				r.Holdings = append(r.Holdings, inventory.Holding{Project: a[1], Deployment: w.id(a[2]),
					Release: has("release"), Current: has("current"), Webroot: has("webroot"), Server: has("server")})
			})
			return nil
		},
		"silent": s.silent,
		"idle":   s.idle,
		"full":   func([]string) error { s.o.Scope = nil; return nil }, // a full pass
		"scope": func(a []string) error { // scope <project>…: plan placement for these projects; by default for none
			for _, p := range a {
				s.o.Scope[p] = true
			}
			return nil
		},
	}
}

// leave <node> [time since]: the first step of its removal, by default long ago.
func (s *script) leave(a []string) error {
	ago := time.Hour
	if len(a) > 1 {
		var err error
		if ago, err = time.ParseDuration(a[1]); err != nil {
			return err
		}
	}
	s.o.Leaving[a[0]] = ago
	return s.w.try(fsm.NodeRemove{ID: a[0]})
}

// says adds to a node's inventory.
func (s *script) says(node string, add func(*inventory.Report)) {
	if s.o.Inventories == nil {
		s.o.Inventories = map[string]inventory.Report{}
	}
	r := s.o.Inventories[node]
	add(&r)
	s.o.Inventories[node] = r
}

// scriptFailure is the error message of failed steps in scripts.
const scriptFailure = "no room"

// fail <deployment> <node> transient|final: the current step failed.
func (s *script) fail(a []string) error {
	d := s.w.deployment(a[0])
	return s.w.report(a[0], a[1], &fsm.Failure{Phase: d.Phase, Node: a[1], Code: errs.Unavailable, Message: scriptFailure, Transient: a[2] == "transient"})
}

// silent <node>=<duration or never>…
func (s *script) silent(a []string) error {
	for _, word := range a {
		node, value, _ := strings.Cut(word, "=")
		if value == "never" {
			delete(s.o.Silent, node)
			continue
		}
		d, err := time.ParseDuration(value)
		if err != nil {
			return err
		}
		s.o.Silent[node] = d
	}
	return nil
}

// idle <deployment> <duration> [<node>=<time in its step>…]: by default, every node has been in its step for that
// duration.
func (s *script) idle(a []string) error {
	d := s.w.deployment(a[0])
	idle, err := time.ParseDuration(a[1])
	if err != nil {
		return err
	}
	s.o.Idle[d.ID] = idle
	steps := map[string]time.Duration{}
	for _, word := range a[2:] {
		node, value, _ := strings.Cut(word, "=")
		if steps[node], err = time.ParseDuration(value); err != nil {
			return err
		}
	}
	for _, st := range d.Steps {
		in, ok := steps[st.Node]
		if !ok && len(steps) == 0 {
			in = idle
		}
		if st.Phase == d.Phase {
			s.o.InStep[StepID{d.ID, st.Phase, st.Node, st.Attempt, st.State}] = in
		}
	}
	return nil
}

// set applies key=value settings.
func (s *script) set(args []string) error {
	for _, word := range args {
		key, value, _ := strings.Cut(word, "=")
		if key == "queue" {
			s.settings.Queue = value
			continue
		}
		n, err := strconv.Atoi(value)
		if err != nil {
			return err
		}
		if phase, ok := strings.CutPrefix(key, "stuck."); ok { // in seconds
			s.settings.StuckPhases = map[fsm.Phase]fsm.Millis{fsm.Phase(phase): fsm.Millis(n * 1000)}
			continue
		}
		switch key {
		case "builds":
			s.settings.Builds = n
		case "keep":
			s.settings.Keep = n
		case "attempts":
			s.settings.MaxAttempts = n
		default:
			return fmt.Errorf("no setting %q", key)
		}
	}
	return nil
}

// describe formats commands with the names that tests use.
func (w *world) describe(bodies []fsm.Body) []string {
	var lines []string
	for _, b := range bodies {
		line := string(b.Kind())
		switch b := b.(type) {
		case fsm.NodeStatus:
			line += fmt.Sprintf(" %s %s (%s)", b.ID, b.State, b.Reason)
		case fsm.NodeLeft:
			line += " " + b.ID
		case fsm.DeploymentStart:
			line += fmt.Sprintf(" %s builder=%s targets=%v", w.named[b.ID], b.Builder, b.Targets)
		case fsm.DeploymentPlace:
			line += fmt.Sprintf(" %s %v (%s)", w.named[b.ID], b.Workloads[b.ID].Nodes, b.Workloads[b.ID].Reason)
		case fsm.NodeRebalanced:
			line += " " + b.ID
		case fsm.DeploymentAssign:
			line += fmt.Sprintf(" %s %s builder=%s targets=%v (%s)", w.named[b.ID], b.Phase, b.Builder, b.Targets, b.Reason)
		case fsm.DeploymentRetry:
			line += fmt.Sprintf(" %s %s %s after attempt %d (%s)", w.named[b.ID], b.Phase, b.Node, b.Attempt, b.Reason)
		case fsm.DeploymentFail:
			line += fmt.Sprintf(" %s %s %s %s: %s", w.named[b.ID], b.Phase, b.Failure.Node, b.Failure.Code, b.Failure.Message)
		case fsm.DeploymentCollect:
			line += fmt.Sprintf(" %s (%s)", w.named[b.ID], b.Reason)
		case fsm.DeploymentRollback:
			line += fmt.Sprintf(" %s from %s to %s automatic=%v (%s)", b.Project, w.named[b.From], w.named[b.Target], b.Automatic, b.Reason)
		case fsm.ReleaseUnwanted:
			line += fmt.Sprintf(" %s (%s)", w.named[b.ID], b.Reason)
		case fsm.BlobHeld:
			line += fmt.Sprintf(" %s %s gone=%v", w.named[b.Digest], b.Node, b.Gone)
		case fsm.HealthNote:
			line += fmt.Sprintf(" %s %s (%s)", w.named[b.Deployment], b.Status, b.Reason)
			for _, i := range b.Instances {
				line += fmt.Sprintf(" [%s %s %d restarts (%s)]", i.Node, i.Status, i.Restarts, i.Reason)
			}
		case fsm.FailoverStart:
			line += fmt.Sprintf(" %s from %s to %s, snapshot %d", b.Project, b.From, b.To, b.Snapshot)
		case fsm.FailoverReport:
			line += fmt.Sprintf(" %s (%s)", b.Project, b.Error)
		case fsm.SnapshotReport:
			line += fmt.Sprintf(" %s %d (%s)", b.Ref.Project, b.Ref.Number, b.Error)
		case fsm.RemovalsHold:
			line += fmt.Sprintf(" %s %d of %d", b.Node, b.Count, b.Of)
		case fsm.RepairOrder:
			what := cmp.Or(w.named[b.Digest], b.Project+" "+w.named[b.Deployment])
			if b.Object != "" {
				what = strings.TrimSpace(what) + " " + cmp.Or(w.named[b.Object], b.Object)
			}
			line += fmt.Sprintf(" %s %s %s (%s)", b.Repair, b.Node, what, b.Reason)
			if b.Confirmed {
				line += " confirmed"
			}
		default:
			w.t.Fatalf("Plan gives a %T, which no script shows", b)
		}
		lines = append(lines, line)
	}
	return lines
}

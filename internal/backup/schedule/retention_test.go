package schedule_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/backup/schedule"
)

// While one volume is missing, every backup is incomplete. Retention must still keep the last copy of a volume that is lost later.
func TestRetentionKeepsTheLastCopyOfEachVolume(t *testing.T) {
	const (
		shop = "the volumes of project shop on node n1: unreachable"
		blog = "the volumes of project blog on node n2: volume data is missing: the node was removed"
		blob = "the blob " + digest
		old  = "the volumes of project shop on node n1: unused volume old is missing (if it is not needed, run …)"
		db   = "the volumes of project shop on node n1: volume cache is missing: gone, the node's Docker engine does not have volume db"
	)
	clipped := shop + strings.Repeat(".", 1000) + "; " + blog
	for name, tt := range map[string]struct {
		lacks []string // of each backup, oldest first
		kept  []int
	}{
		"second volume":       {[]string{"", shop, shop, shop + "; " + blog, shop + "; " + blog}, []int{0, 2, 4}},
		"never complete":      {[]string{blob, blob, blog + "; " + blob, blog + "; " + blob}, []int{1, 3}},
		"another reason":      {[]string{blob, shop, "the volumes of project shop on node n1: its Docker engine has none of them"}, []int{0, 2}},
		"another node":        {[]string{blog, shop + "; " + blog, "the volumes of project shop on node n2: unreachable; " + blog}, []int{0, 1, 2}},
		"volume is back":      {[]string{blob, shop + "; " + blob, blob}, []int{2}},
		"alternating":         {[]string{shop, blog, blog}, []int{0, 2}},
		"then all of them":    {[]string{"", old, old, shop + "; " + old, shop + "; " + old}, []int{0, 2, 4}},
		"then another one":    {[]string{"", old, old, db + "; " + old, db + "; " + old}, []int{0, 2, 4}},
		"then a replaced one": {[]string{"", old, old, "the volumes of project shop on node n1: none is included because one was replaced, volume old is missing: gone"}, []int{0, 2, 3}},
		"truncated in an old": {[]string{shop, clipped, shop + "; " + blog}, []int{0, 2}},
		"truncated in newest": {[]string{shop, shop, clipped, clipped}, []int{1, 3}},
	} {
		r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), fsm.Now()
		var ids []string
		for _, lacks := range tt.lacks {
			id := fsm.NewID()
			ids = append(ids, id)
			r.Must(t, fsm.BackupOrder{ID: id, At: now, Node: "n1", Attempt: 1},
				fsm.BackupReport{ID: id, Attempt: 1, At: now, Size: 10, Digest: digest, Missing: min(len(lacks), 1), Lacks: lacks})
			for o := schedule.Plan(r.State(), now, never); o != nil; o = schedule.Plan(r.State(), now, never) {
				r.Must(t, *o, fsm.BackupReport{ID: o.ID, Attempt: o.Attempt, At: now})
			}
		}
		var kept []int
		for _, b := range r.all() {
			kept = append(kept, slices.Index(ids, b.ID))
		}
		if slices.Sort(kept); !slices.Equal(kept, tt.kept) {
			t.Errorf("%s: kept backups %v, want %v", name, kept, tt.kept)
		}
	}
}

// backUp records a complete backup by a node, and returns its ID.
func (r *rig) backUp(t *testing.T, node string, at fsm.Time) string {
	id := fsm.NewID()
	r.Must(t, fsm.BackupOrder{ID: id, At: at, Node: node, Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: at, Size: 10, Digest: digest})
	return id
}

func TestABackupWithoutVolumesDoesNotDisplaceTheirLastCopy(t *testing.T) {
	r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 2 }), fsm.Now()
	r.backUp(t, "n1", now)
	for missing, lacks := range []string{"the data of the volumes of shop", "the volumes of project shop on node n1: unreachable"} {
		id := fsm.NewID()
		r.Must(t, fsm.BackupOrder{ID: id, At: now, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: now, Size: 10, Digest: digest, Missing: missing, Lacks: lacks})
	}
	if o := schedule.Plan(r.State(), now, never); o != nil {
		t.Errorf("the order is %+v", o)
	}
}

func TestABackupWithoutVolumesDoesNotDisplaceAnIncompleteOne(t *testing.T) {
	r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), fsm.Now()
	for i, lacks := range []string{"the volumes of project files on node n1: unreachable", "the data of the volumes of files, shop"} {
		id := fsm.NewID()
		r.Must(t, fsm.BackupOrder{ID: id, At: now, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: now, Size: 10, Digest: digest, Missing: 1 - i, Lacks: lacks})
	}
	if o := schedule.Plan(r.State(), now, never); o != nil {
		t.Errorf("the order is %+v", o)
	}
}

func TestRetentionFreesSpaceForAFailingOrOverdueBackup(t *testing.T) {
	for _, failing := range []bool{false, true} {
		r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), fsm.Now()
		first := r.backUp(t, "n1", now-3*fsm.Time(day))
		r.backUp(t, "n1", now-2*fsm.Time(day))
		if id := fsm.NewID(); failing {
			r.Must(t, fsm.BackupOrder{ID: id, At: now, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: now, Message: "disk full"})
		}
		o := schedule.Plan(r.State(), now, never)
		if o == nil || !o.Remove || o.ID != first {
			t.Fatalf("failing=%v: the order is %+v, want the removal of the first backup", failing, o)
		}
		r.Must(t, *o, fsm.BackupReport{ID: o.ID, Attempt: o.Attempt, At: now})
		if o := schedule.Plan(r.State(), now+fsm.Time(day), never); o == nil || o.Remove {
			t.Errorf("failing=%v: the next order is %+v, want a backup", failing, o)
		}
	}
}

func TestALostNodesBackupsDoNotBlockRetention(t *testing.T) {
	r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 2 }), fsm.Now()
	ids := []string{r.backUp(t, "n2", now), r.backUp(t, "n2", now), r.backUp(t, "n3", now), r.backUp(t, "n3", now), r.backUp(t, "n3", now)}
	r.Must(t, fsm.BackupOrder{ID: ids[0], Node: "n2", Attempt: 2, Remove: true}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	o := schedule.Plan(r.State(), now, never)
	if o == nil || !o.Remove || o.ID != ids[2] {
		t.Fatalf("the order is %+v, want the removal of the third backup", o)
	}
	r.Must(t, *o, fsm.BackupReport{ID: o.ID, Attempt: o.Attempt, At: now})
	if o := schedule.Plan(r.State(), now, never); o != nil {
		t.Errorf("the order is %+v, but the newest two must stay", o)
	}
}

func TestABackupOnARemovedNodeIsReplacedAtOnce(t *testing.T) {
	r, now := newRig(t, nil), fsm.Now()
	r.backUp(t, "n3", now)
	r.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost})
	if o := schedule.Plan(r.State(), now, never); o != nil {
		t.Fatalf("the order is %+v, but the node may return", o)
	}
	r.Must(t, fsm.NodeRemove{ID: "n3"})
	if o := schedule.Plan(r.State(), now, never); o == nil || o.Remove {
		t.Fatalf("the order is %+v, want a new backup", o)
	}
	r.backUp(t, "n1", now)
	if o := schedule.Plan(r.State(), now, never); o != nil {
		t.Errorf("the order is %+v, after the new backup", o)
	}
}

func TestRetentionKeepsTheBackupFromBeforeALoss(t *testing.T) {
	const absent, replaced = -1, -2
	for name, c := range map[string]struct {
		sizes []int64 // in MiB
		kept  []int
	}{
		"unchanged":        {[]int64{10, 9, 6}, []int{2}},
		"emptied":          {[]int64{10, 10, 0, 8, 10}, []int{1, 4}},
		"a new database":   {[]int64{10, 10, replaced, replaced}, []int{1, 3}},
		"after its return": {[]int64{10, absent, 0, 0}, []int{0, 3}},
		"routinely":        {[]int64{1, 0, 50, 0, 2, 0, 2, 0, 2, 0}, []int{0, 2, 8, 9}},
	} {
		r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), fsm.Now()
		r.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		var ids []string
		retain := func() (kept []int) {
			for o := schedule.Plan(r.State(), now, never); o != nil && o.Remove; o = schedule.Plan(r.State(), now, never) {
				r.Must(t, *o, fsm.BackupReport{ID: o.ID, Attempt: o.Attempt, At: now})
			}
			for _, b := range r.all() {
				kept = append(kept, slices.Index(ids, b.ID))
			}
			slices.Sort(kept)
			return kept
		}
		for _, size := range c.sizes {
			v := fsm.BackupVolume{Project: "shop", Name: "data", Size: size << 20, Initialized: now - 1}
			if size == replaced {
				v.Size, v.Initialized = 10<<20, now+1
			}
			report := fsm.BackupReport{ID: fsm.NewID(), Attempt: 1, At: now, Size: 10, Digest: digest, Content: &fsm.BackupContent{Volumes: []fsm.BackupVolume{v}}}
			if size == absent {
				report.Content.Volumes, report.Missing, report.Lacks = nil, 1, "the volumes of project shop on node n1: unreachable"
			}
			ids = append(ids, report.ID)
			r.Must(t, fsm.BackupOrder{ID: report.ID, At: now, Node: "n1", Attempt: 1}, report)
			retain()
		}
		if kept := retain(); !slices.Equal(kept, c.kept) {
			t.Errorf("%s: kept backups %v, want %v", name, kept, c.kept)
		}
		for days := range fsm.Millis(32) {
			r.Must(t, fsm.ClusterUptime{Uptime: (days + 1) * fsm.Millis(day)})
		}
		if kept := retain(); !slices.Equal(kept, []int{len(ids) - 1}) {
			t.Errorf("%s: after 30 days, kept backups %v", name, kept)
		}
	}
}

func TestUselessBackupsDoNotDisplaceAllOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		manual bool
		lacks  string
	}{"a burst of manual backups": {manual: true}, "backups without volumes": {lacks: "the data of the volumes of shop"}} {
		r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 3 }), fsm.Now()
		r.backUp(t, "n1", now)
		var first string
		for range 3 {
			id := fsm.NewID()
			if first = cmp.Or(first, id); tt.manual {
				r.Must(t, fsm.BackupAsk{ID: id, At: now})
			}
			r.Must(t, fsm.BackupOrder{ID: id, At: now, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: now, Size: 10, Digest: digest, Lacks: tt.lacks})
		}
		if o := schedule.Plan(r.State(), now, never); o == nil || !o.Remove || o.ID != first {
			t.Errorf("%s: the order is %+v, want the removal of the first of them", name, o)
		}
	}
}

func TestRetentionKeepsTheLastBackupOfADeletedProject(t *testing.T) {
	for age, held := range map[time.Duration]bool{time.Hour: false, 48 * time.Hour: true} {
		r, now := newRig(t, func(s *fsm.Settings) { s.BackupKeep = 1 }), fsm.Now()
		r.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectCreate{Name: "shop"}, fsm.VolumeStray{Project: "shop", Name: "data", Node: "n1"})
		last := r.made(t, "n1", now)
		deletion := fsm.NewCommand(fsm.ProjectDelete{Name: "shop"}, "test")
		deletion.Time += fsm.Time(age.Milliseconds())
		if err := r.Append(deletion)[0].Err; err != nil {
			t.Fatal(err)
		}
		r.made(t, "n1", now)
		for days := range fsm.Millis(9) {
			o := schedule.Plan(r.State(), now, never)
			if removed := o != nil && o.Remove && o.ID == last; removed != (!held || days == 8) {
				t.Errorf("%d days after the deletion of a project aged %s, the order is %+v", days, age, o)
			}
			r.Must(t, fsm.ClusterUptime{Uptime: (days + 1) * day})
		}
	}
}

package schedule_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/backup/schedule"
)

// While one volume is missing, every backup is incomplete. Retention must still keep the last copy of a volume that is lost later.
func TestRetentionKeepsTheLastCopyOfEachVolume(t *testing.T) {
	const (
		shop = "the volumes of project shop on node n1: unreachable"
		blog = "the volumes of project blog on node n2: volume data is missing: the node was removed"
		blob = "the blob " + digest
	)
	clipped := shop + strings.Repeat(".", 1000) + "; " + blog
	for name, tt := range map[string]struct {
		lacks []string // of each backup, oldest first
		kept  []int
	}{
		"second volume":       {[]string{"", shop, shop, shop + "; " + blog, shop + "; " + blog}, []int{0, 2, 4}},
		"never complete":      {[]string{blob, blob, blog + "; " + blob, blog + "; " + blob}, []int{1, 3}},
		"another reason":      {[]string{blob, shop, "the volumes of project shop on node n1: its Docker engine has none of them"}, []int{0, 2}},
		"volume is back":      {[]string{blob, shop + "; " + blob, blob}, []int{2}},
		"alternating":         {[]string{shop, blog, blog}, []int{0, 2}},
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

package wal

import (
	"maps"
	"slices"
	"time"

	"kontiki/internal/database/spool"
)

// noteRewrites records a gap when a database begins to write positions that this node or a destination already has with other
// commits. Its disk has then been restored from an image, and the commits after that image are lost.
func (p *project) noteRewrites(spooled []spool.File) error {
	if len(spooled) == 0 {
		return nil
	}
	known, _, err := p.list()
	p.state.Lock()
	defer p.state.Unlock()
	for _, t := range p.targets {
		known = slices.AppendSeq(known, maps.Keys(t.has))
	}
	position := func(f spool.File) spool.File { f.LastCommit = 0; return f }
	versions := map[spool.File][]int64{}
	for _, f := range known {
		versions[position(f)] = append(versions[position(f)], f.LastCommit)
	}
	for _, f := range spooled {
		rewrite := slices.ContainsFunc(versions[position(f)], func(commit int64) bool { return commit != f.LastCommit })
		if rewrite && !p.rewrites[f.Archive] {
			p.gap = spool.Gap{Time: time.Now(), Reason: "the database has lost commits, probably because its disk was restored from an image; an earlier snapshot may have them"}
		}
		p.rewrites[f.Archive] = rewrite
	}
	return err
}

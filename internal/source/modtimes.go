package source

import "time"

// The range of plausible modification times. Archives without times, and reproducible ones, use dates in 1970 or the
// 1980s, which predate the web.
var (
	firstTime = time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	lastTime  = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC).Unix() // the latest that an HTTP date can express
)

// seconds returns t in Unix seconds, or 0 if it is not plausible.
func seconds(t time.Time) int64 {
	if s := t.Unix(); s >= firstTime && s <= lastTime {
		return s
	}
	return 0
}

// ModTime returns the file's modification time, or the zero time if it is unknown.
func (f File) ModTime() time.Time {
	if f.Time == 0 {
		return time.Time{}
	}
	return time.Unix(f.Time, 0)
}

// WithoutModTimes returns the manifest without modification times.
func (m Manifest) WithoutModTimes() Manifest {
	return m.timed(func(File) int64 { return 0 })
}

// After adjusts the modification times for a new deployment. The made argument is the deployment's creation time, and
// the before argument is the manifest that m replaces (empty if there is none). An unchanged file keeps its previous
// time even after a fresh checkout, so an unchanged site has the same manifest. A changed file always gets a later time
// than the file it replaces, because browsers and proxies rely on that.
func (m Manifest) After(before Manifest, made time.Time) Manifest {
	was := make(map[string]File, len(before.Files))
	for _, f := range before.Files {
		was[f.Path] = f
	}
	now := seconds(made)
	return m.timed(func(f File) int64 {
		old := was[f.Path]
		switch {
		case old.SHA256 == f.SHA256 && old.Time != 0:
			return old.Time
		case f.Time <= old.Time || f.Time > now:
			// The file's time is unusable: it is missing, not later than that of the replaced file, or in the future.
			// Stay later than old.Time even if now is not: node clocks differ, and several deployments may happen
			// within one second.
			return max(now, old.Time+1)
		}
		return f.Time
	})
}

func (m Manifest) timed(at func(File) int64) Manifest {
	files := make([]File, len(m.Files))
	for i, f := range m.Files {
		f.Time = at(f)
		files[i] = f
	}
	m.Files = files
	return m
}

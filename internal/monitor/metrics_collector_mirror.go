package monitor

import "kontiki/api"

// mirror exports the leader's mirror metrics.
func (x *collector) mirror(e emitter, m *api.MirrorStatus) {
	e.send("kontiki_mirror_applied_index", float64(m.Applied))
	e.send("kontiki_mirror_lag_entries", float64(m.LagEntries))
	e.send("kontiki_mirror_lag_seconds", m.LagSeconds)
	e.send("kontiki_mirror_rows_per_second", m.RowsPerSecond)
	e.send("kontiki_mirror_rows_total", float64(m.Rows))
	e.send("kontiki_mirror_streaming", boolValue(m.State == api.MirrorStreaming))
	if err := m.LastError; err != nil {
		e.send("kontiki_mirror_last_error_timestamp_seconds", float64(err.At)/1000, label{"code", string(err.Code)})
	}
	e.send("kontiki_mirror_failures_total", float64(m.Failures))
	if v := m.Verified; v != nil {
		e.send("kontiki_mirror_mended_total", float64(v.Mended()))
		e.send("kontiki_mirror_altered", float64(v.Altered))
	}
}

package node

import "kontiki/fsm"

// drillCommands returns the commands that keep a restored copy from acting as the original cluster: it creates no backups that could be taken
// for the original's, orders no certificates, and reports to no channel or git server. Snapshots stay in S3, because its volumes are restored
// from there, and it writes to a generation of its own.
func drillCommands(s *fsm.State) (out []fsm.Body) {
	for c := range s.Channels() {
		out = append(out, fsm.ChannelDelete{Name: c.Name})
	}
	for p := range s.Projects("") {
		if p.Hook != nil && p.Hook.StatusCredential != "" {
			hook := *p.Hook
			hook.StatusCredential = ""
			if s.CheckSource(p.Name, fsm.Source{Type: fsm.SourceGit, Git: &hook.Git}) != nil { // the project may no longer use its credential
				hook.Git.Credential = ""
			}
			out = append(out, fsm.ProjectHook{Project: p.Name, Hook: &hook})
		}
	}
	settings := s.Settings()
	settings.BackupEvery, settings.BackupAt, settings.BackupTo, settings.ACMEEmail = 0, "", "", ""
	settings.APIDomain = "" // it resolves to the original, so links to the dashboard would lead there
	return append(out, fsm.SettingsPut{From: s.Cluster().ModifyIndex, Settings: settings})
}

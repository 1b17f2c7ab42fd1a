package failures

import (
	"context"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// storageIdentity identifies the store's tables or file, and differs in a restored dump or a copied file. It reveals a
// backup that was made after a clean stop, in which the servers' heartbeats show nothing suspicious.
//
// It is stored twice: in a setting, and as a checksum in a counter. An older release reads and overwrites the setting,
// which could hide a copy from this release, but it does not know the counter.
type storageIdentity struct {
	value    string // "" if the database has none
	timeline int64  // rises when PostgreSQL promotes a standby; 0 if it is not known
}

func identifyStorage(ctx context.Context, db database) (storageIdentity, error) {
	if err := db.Standbys.Refresh(ctx); err != nil {
		return storageIdentity{}, err
	}
	value, err := db.Identity(ctx)
	return storageIdentity{value, db.Standbys.Timeline()}, err
}

// save stores the identity, and reports whether the store had another one.
func (id storageIdentity) save(t *tx) (copied bool) {
	if id.value == "" {
		return false
	}
	setting := loadSettings[string](t, failuredb.SettingIdentity)[failuredb.SettingIdentity]
	settingMatches := strings.HasPrefix(setting+"/", id.value+"/") // the setting is VALUE or VALUE/TIMELINE
	// An older release expects the timeline in the setting, and takes an outdated one for a restore.
	if id.timeline != 0 {
		t.SaveSetting(failuredb.SettingIdentity, fmt.Sprintf("%s/%08X", id.value, id.timeline))
	} else if !settingMatches {
		t.SaveSetting(failuredb.SettingIdentity, id.value)
	}
	checksum := int64(crc32.ChecksumIEEE([]byte(id.value))) + 1 // not 0, which means that none is stored
	settingDiffers := setting != "" && !settingMatches
	checksumDiffers := !oneOf(t.Counters[counterStorage], 0, checksum)
	t.SetCounter(counterStorage, checksum)
	return settingDiffers || checksumDiffers
}

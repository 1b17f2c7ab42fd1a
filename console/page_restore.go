package console

import "net/http"

// Both handlers use Lasting, which is the real store even if the pages show a temporary copy of the dead letters.

// declareRestore records that the store's database was restored from a backup. That stops the plans, and ends all
// sessions and personal tokens, since the backup has those that were revoked later.
func declareRestore(rc *requestContext) (actionResult, error) {
	if rc.isTemporary() {
		return actionResult{}, httpErrorf(http.StatusNotFound, "a temporary copy has no backup to restore")
	}
	err := rc.scopedStore.Durable().DeclareRestore(rc.ctx, rc.whoAndWhy())
	return actionResult{Location: "audit"}, err
}

// dismissRestore ends the warning that the database may have been restored.
func dismissRestore(rc *requestContext) (actionResult, error) {
	err := rc.scopedStore.Durable().DismissRestore(rc.ctx, rc.whoAndWhy())
	return actionResult{Location: "audit"}, err
}

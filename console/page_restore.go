package console

import "net/http"

func declareRestore(rc *requestContext) (actionResult, error) {
	if rc.isTemporary() {
		return actionResult{}, httpErrorf(http.StatusNotFound, "a temporary copy has no backup to restore")
	}
	return actionResult{Location: "audit"}, rc.scopedStore.Lasting().DeclareRestore(rc.ctx, rc.whoAndWhy())
}

func dismissRestore(rc *requestContext) (actionResult, error) {
	return actionResult{Location: "audit"}, rc.scopedStore.Lasting().DismissRestore(rc.ctx, rc.whoAndWhy())
}

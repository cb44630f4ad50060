package s3

import (
	"errors"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/varve-io/varve/tiering/bucket"
)

const adviceKMS = "check that the KMS key exists and is enabled, and that the credentials have kms:GenerateDataKey and kms:Decrypt on it"

// encryption returns the fields of a request that creates an object.
func (b *Bucket) encryption() (types.ServerSideEncryption, *string) {
	if b.kmsKey == "" {
		return "", nil
	}
	return types.ServerSideEncryptionAwsKms, &b.kmsKey
}

// checkEncrypted fails if the store's response shows that it has ignored the key. All later puts are then
// refused before they send anything. Only single puts are checked, because MinIO does not report the
// encryption when it completes a multipart upload.
func (b *Bucket) checkEncrypted(got types.ServerSideEncryption) error {
	if b.kmsKey == "" || got == types.ServerSideEncryptionAwsKms {
		return nil
	}
	b.ignoresKey.Store(true)
	return keyIgnored(true)
}

func keyIgnored(sent bool) *verdict {
	return &verdict{
		kind: bucket.ErrRefused, sent: sent, err: errors.New("the store has ignored the KMS key"),
		advice: "use a store that supports SSE-KMS, or remove kms-key from the URL, and restart",
	}
}

// concernsKMS reports whether the store's error is about a key.
func concernsKMS(err error) bool {
	api, ok := errors.AsType[smithy.APIError](err)
	return ok && strings.Contains(strings.ToLower(api.ErrorCode()+api.ErrorMessage()), "kms")
}

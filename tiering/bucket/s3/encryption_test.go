//go:build minio

package s3

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/buckettest"
)

func TestAKMSKeyEncryptsEveryObject(t *testing.T) {
	program := minio.Program()
	program.Command = func(address, dir, accessKey, secretKey string) (args, env []string) {
		args, env = minio.Program().Command(address, dir, accessKey, secretKey)
		return args, append(env, "MINIO_KMS_SECRET_KEY=records:"+base64.StdEncoding.EncodeToString(payload(32)))
	}
	s, err := store.Start(t.Context(), program, minio.Options{Dir: t.TempDir()})
	if err == nil {
		t.Cleanup(func() { s.Kill() })
		err = s.MakeBucket(t.Context(), testBucket)
	}
	if err != nil {
		t.Fatal(err)
	}
	opts, url := testOptions(), s.URL(testBucket, "p")
	opts.AccessKey, opts.SecretKey = s.AccessKey(), s.SecretKey()
	b, keyless := openAt(t, url+"&kms-key=records", opts), openAt(t, url, opts)
	if b.Location() != keyless.Location() {
		t.Errorf("with a key, the location is %s, want %s", b.Location(), keyless.Location())
	}
	for key, data := range map[string][]byte{"small": payload(100), "parts": payload(11 << 20)} {
		if _, err := b.Put(t.Context(), key, bucket.Bytes(data), ifAbsent); err != nil {
			t.Fatal(err)
		}
		mustHold(t, keyless, key, data)
		head, err := b.client.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: b.name(), Key: b.key(key)})
		if err != nil || !strings.HasSuffix(aws.ToString(head.SSEKMSKeyId), "records") {
			t.Errorf("%s: %+v, %v, want the key records", key, head, err)
		}
	}
	wantPutError(t, openAt(t, url+"&kms-key=other", opts), adviceKMS)
	buckettest.Run(t, buckettest.Options{Large: int64(largeSize()), FoldersUnchecked: true}, func(t *testing.T) bucket.Bucket {
		return openAt(t, s.URL(testBucket, fmt.Sprint("t", prefixN.Add(1)))+"&kms-key=records", opts)
	})
}

func TestAStoreWithoutKMSIsRefused(t *testing.T) {
	p := newProxy(t)
	b := p.open(t)
	b.kmsKey = "records"
	wantPutError(t, b, adviceKMS)
	p.script(on(method(http.MethodPut), 1, reply("")))
	wantPutError(t, b, "ignored the KMS key")
	wantPutError(t, b, "ignored the KMS key")
}

func wantPutError(t *testing.T, b *Bucket, text string) {
	t.Helper()
	_, err := b.Put(t.Context(), "refused", bucket.Bytes([]byte("x")), ifAbsent)
	if err == nil || errors.Is(err, bucket.ErrNotExist) || !strings.Contains(err.Error(), text) {
		t.Errorf("a put returned %v, want %q", err, text)
	}
}

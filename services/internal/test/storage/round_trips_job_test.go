package storage_test

func jobOperations() []bucketOperation { return nil }

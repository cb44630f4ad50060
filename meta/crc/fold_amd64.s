//go:build !purego

#include "textflag.h"

// FOLD moves a register 256 bytes ahead, and adds the bytes that are there.
#define FOLD(z, at) \
	VPCLMULQDQ $0x00, Z4, z, Z5 \
	VPCLMULQDQ $0x11, Z4, z, z  \
	PREFETCHT0 (2048+at)(SI)    \
	VPTERNLOGD $0x96, at(SI), Z5, z

// func foldAVX512(remainder uint32, b []byte, by *[2]uint64) uint32
TEXT ·foldAVX512(SB), NOSPLIT, $256-44
	MOVL remainder+0(FP), AX
	MOVQ b_base+8(FP), SI
	MOVQ b_len+16(FP), CX
	MOVQ by+32(FP), DX
	LEAQ -256(SI)(CX*1), CX // the last round's bytes

	VBROADCASTI32X4 (DX), Z4
	VMOVD           AX, X0
	VPXORQ          (SI), Z0, Z0
	VMOVDQU64       64(SI), Z1
	VMOVDQU64       128(SI), Z2
	VMOVDQU64       192(SI), Z3

round:
	ADDQ $256, SI
	FOLD(Z0, 0)
	FOLD(Z1, 64)
	FOLD(Z2, 128)
	FOLD(Z3, 192)
	CMPQ SI, CX
	JB   round

	// These 256 bytes have the same remainder as all of b.
	VMOVDQU64 Z0, (SP)
	VMOVDQU64 Z1, 64(SP)
	VMOVDQU64 Z2, 128(SP)
	VMOVDQU64 Z3, 192(SP)
	VZEROUPPER
	XORL AX, AX
	XORL CX, CX

word:
	CRC32Q (SP)(CX*8), AX
	INCL   CX
	CMPL   CX, $32
	JB     word

	MOVL AX, ret+40(FP)
	RET

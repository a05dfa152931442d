#include "go_asm.h"
#include "textflag.h"

// The routines run on the program's stack. Go's runtime does not preempt assembly language or unknown
// code, and handles signals on a stack of its own.

#define STATE(field) (field-state__size)(R15)
#define ROUTINE(name) TEXT name<>(SB), NOSPLIT|NOFRAME, $0

#define EACH_REGISTER(do) \
	do(BX, 0); do(BP, 1); do(SI, 2); do(DI, 3); do(R8, 4); do(R9, 5); \
	do(R10, 6); do(R11, 7); do(R12, 8); do(R13, 9); do(R14, 10)
#define SAVE(register, i) MOVQ register, STATE(state_registers+8*i)
#define RESTORE(register, i) MOVQ STATE(state_registers+8*i), register

// func enter(memory *byte, result uint64) (request int)
TEXT ·enter(SB), NOSPLIT|NOFRAME, $0-24
	MOVQ memory+0(FP), R15
	MOVQ result+8(FP), AX
	LEAQ request+16(FP), CX
	MOVQ CX, STATE(state_hostResult)
	MOVQ SP, STATE(state_hostStack)
	MOVQ BP, STATE(state_hostFrame)
	MOVQ STATE(state_stack), SP
	EACH_REGISTER(RESTORE)
	RET

// request returns from enter.
ROUTINE(request)
	EACH_REGISTER(SAVE)
	MOVQ SP, STATE(state_stack)
	MOVQ STATE(state_hostStack), SP
	MOVQ STATE(state_hostFrame), BP
	MOVQ STATE(state_hostResult), CX
	MOVQ AX, (CX)
	RET

ROUTINE(trap)
	MOVQ $const_trapped, AX
	JMP  request<>(SB)

ROUTINE(finish)
	MOVQ $const_finished, AX
	JMP  request<>(SB)

ROUTINE(unwind)
	MOVQ STATE(state_outermost), SP
	RET

ROUTINE(divide)
	TESTQ CX, CX
	JNZ   2(PC)
	JMP   trap<>(SB)
	XORL  DX, DX
	DIVQ  CX
	RET

ROUTINE(divideSigned)
	TESTQ CX, CX
	JNZ   2(PC)
	JMP   trap<>(SB)
	CMPQ  CX, $-1 // may overflow
	JEQ   negate
	CQO
	IDIVQ CX
	RET

negate:
	NEGQ AX
	XORL DX, DX
	RET

// From this size on, the processor's own loops are faster.
#define LONG 512

GLOBL zeros<>(SB), RODATA|NOPTR, $LONG

ROUTINE(clear)
	ADDQ R15, R8
	LEAQ zeros<>(SB), R9
	CMPQ R10, $LONG
	JAE  2(PC)
	JMP  move<>(SB)
	XORL AX, AX
	MOVQ R10, CX
	XCHGQ R8, DI
	REP; STOSB
	MOVQ R8, DI
	RET

ROUTINE(copy)
	ADDQ R15, R8
	ADDQ R15, R9
	JMP  move<>(SB)

// ENDS copies the first and the last bytes, which is all of up to twice their size.
#define ENDS(move, size, first, last) \
	move (R9), first; move -size(R9)(R10*1), last; \
	move first, (R8); move last, -size(R8)(R10*1); \
	RET

// move is copy with the host's addresses.
ROUTINE(move)
	CMPQ R10, $16
	JAE  from16
	CMPQ R10, $8
	JAE  from8
	CMPQ R10, $4
	JAE  from4
	CMPQ R10, $1
	JA   from2
	JB   done
	ENDS(MOVB, 1, AX, CX)

from2:
	ENDS(MOVW, 2, AX, CX)

from4:
	ENDS(MOVL, 4, AX, CX)

from8:
	ENDS(MOVQ, 8, AX, CX)

from16:
	CMPQ R10, $32
	JA   from33
	ENDS(MOVOU, 16, X0, X1)

from33:
	MOVQ R8, AX
	SUBQ R9, AX
	CMPQ AX, R10
	JB   backward
	CMPQ R10, $LONG
	JAE  long
	SUBQ  $16, R10
	MOVOU (R9)(R10*1), X1
	XORL  AX, AX

forward:
	MOVOU (R9)(AX*1), X0
	MOVOU X0, (R8)(AX*1)
	ADDQ  $16, AX
	CMPQ  AX, R10
	JB    forward
	MOVOU X1, (R8)(R10*1)
	RET

long:
	MOVQ  R10, CX
	XCHGQ R8, DI
	XCHGQ R9, SI
	REP; MOVSB
	MOVQ  R8, DI
	MOVQ  R9, SI
	RET

backward:
	MOVOU (R9), X1
	SUBQ  $16, R10

next:
	MOVOU (R9)(R10*1), X0
	MOVOU X0, (R8)(R10*1)
	SUBQ  $16, R10
	JA    next
	MOVOU X1, (R8)

done:
	RET

// BYTES takes an address, something else and a length. DX counts.
#define BYTES \
	MOVL STATE(state_arguments), R8; MOVL STATE(state_arguments+8), R9; MOVL STATE(state_arguments+16), R10; \
	ADDQ R15, R8; XORL DX, DX

// MATCH continues at found with the first byte that has a bit in AX, or at none, or with the next vector.
#define MATCH \
	BSFL AX, AX; JZ 5(PC); ADDQ AX, DX; CMPQ DX, R10; JB found; JMP none; \
	ADDQ $16, DX; CMPQ DX, R10; JB next

ROUTINE(compareBytes)
	BYTES
	ADDQ R15, R9

next:
	MOVOU    (R8)(DX*1), X0
	MOVOU    (R9)(DX*1), X1
	PCMPEQB  X1, X0
	PMOVMSKB X0, AX
	XORL     $0xffff, AX
	MATCH

none:
	XORL AX, AX
	RET

found:
	MOVBLZX (R8)(DX*1), AX
	MOVBLZX (R9)(DX*1), CX
	SUBL    CX, AX
	RET

ROUTINE(equalBytes)
	CALL    compareBytes<>(SB)
	TESTL   AX, AX
	SETEQ   AX
	MOVBLZX AX, AX
	RET

ROUTINE(findByte)
	BYTES
	MOVQ   R9, X1
	PXOR   X0, X0
	PSHUFB X0, X1

next:
	MOVOU    (R8)(DX*1), X0
	PCMPEQB  X1, X0
	PMOVMSKB X0, AX
	MATCH

none:
	XORL AX, AX
	RET

found:
	LEAQ (R8)(DX*1), AX
	SUBQ R15, AX
	RET

#define FIND(index, name) LEAQ name<>(SB), CX; MOVQ CX, (8*index)(AX)

// func findRoutines(into *[routines]uintptr)
TEXT ·findRoutines(SB), NOSPLIT, $0-8
	MOVQ into+0(FP), AX
	FIND(const_Request, request)
	FIND(const_Trap, trap)
	FIND(const_Unwind, unwind)
	FIND(const_Copy, copy)
	FIND(const_Clear, clear)
	FIND(const_Divide, divide)
	FIND(const_DivideSigned, divideSigned)
	FIND(const_CompareBytes, compareBytes)
	FIND(const_EqualBytes, equalBytes)
	FIND(const_FindByte, findByte)
	FIND(const_finish, finish)
	RET

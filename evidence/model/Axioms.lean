import Lean
import Quorate
/-! Fails unless every declaration of the library rests only on Lean's three standard axioms, and the
drivers run the definitions that the proofs are about. An unfinished proof is an axiom too. -/
open Lean

run_meta do
  let env ← getEnv
  for name in env.header.moduleNames, data in env.header.moduleData do
    if name.getRoot == `Quorate then
      for declaration in data.constNames do
        if (Compiler.getImplementedBy? env declaration).isSome || isExtern env declaration then
          throwError "{declaration} runs other code than its definition; remove the attribute"
        for used in ← collectAxioms declaration do
          unless used ∈ [``propext, ``Classical.choice, ``Quot.sound] do
            throwError "{declaration} depends on the axiom {used}; prove it without"
  IO.println "every proof is complete, and uses only Lean's standard axioms"

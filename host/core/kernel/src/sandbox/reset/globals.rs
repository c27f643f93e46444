//! Adds exports to a component, which save and restore the globals of its core modules.
//!
//! The component model hides memories and globals from the host. So each module exports its own, and one more module imports
//! them. No function of the plugin changes, and so neither does its fuel.

use wasm_encoder::{
    Alias, BlockType, CanonicalFunctionSection, CanonicalOption, CodeSection,
    ComponentAliasSection, ComponentExportKind, ComponentExportSection, ComponentSection as _,
    ComponentTypeSection, ComponentValType, ConstExpr, Encode as _, ExportKind, ExportSection,
    Function, FunctionSection, GlobalSection, GlobalType, ImportSection, InstanceSection, MemArg,
    MemoryType, Module, ModuleArg, ModuleSection, PrimitiveValType, RawSection, Section as _,
    SectionId, TypeSection, ValType,
};
use wasmparser::types::EntityType;
use wasmparser::{
    BinaryReader, CanonicalFunction, Instance, Operator, Parser, Payload, TypeRef, ValidPayload,
    Validator,
};

use crate::sandbox::meter::span;
use crate::sandbox::shared_buffer::ABSENT;

/// `func() -> list<u8>`: saves the globals, and returns the whole memory.
pub(super) const SAVE: &str = "hostd-save";

/// `func()`: restores them.
pub(super) const RESTORE: &str = "hostd-restore";

/// The plugin's export `call-in-buffer`, followed by [`RESTORE`] unless `take-result` is to follow. Entering a component costs
/// a tenth of a small call.
pub(in crate::sandbox) const CALL_AND_RESTORE: &str = "hostd-call-in-buffer";

/// The name of that export in the core module.
const CALL: &str = "call-in-buffer";

/// Enough for [`SAVE`] or [`RESTORE`].
pub(super) const FUEL: u64 = 10_000;

/// A component with more mutable globals gets a new instance for each call.
const GLOBALS_MAX: usize = 256;

/// The beginning of the names under which a module exports its state.
const PREFIX: &str = "hostd-state:";

/// The state that a core module defines.
#[derive(Default)]
struct State {
    /// The index and the type of each mutable global.
    globals: Vec<(u32, ValType)>,
    has_memory: bool,
}

/// Returns the component with the exports [`SAVE`], [`RESTORE`] and perhaps [`CALL_AND_RESTORE`]. `None` if its instances can have more state than one
/// memory and some numbers, or if one more core instance would exceed `instances_max`.
pub(in crate::sandbox) fn instrument(component: &[u8], instances_max: u32) -> Option<Vec<u8>> {
    let mut out = wasm_encoder::Component::new().finish();
    let mut modules = Vec::new();
    // The number of each core instance, and that of its module.
    let (mut instances, mut instance_count) = (Vec::new(), 0);
    let (mut validator, mut depth, mut types) = (Validator::new(), 0, None);
    for payload in Parser::new(0).parse_all(component) {
        let payload = payload.ok()?;
        if let ValidPayload::End(ended) = validator.payload(&payload).ok()? {
            types = Some(ended);
        }
        match &payload {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            _ if depth > 1 => {}
            Payload::ComponentSection { .. } => return None,
            Payload::ModuleSection {
                unchecked_range, ..
            } => {
                let (module, state) = export_state(component.get(span(unchecked_range.clone()))?)?;
                modules.push(state);
                raw(payload.as_section()?.0, &module).append_to(&mut out);
                continue;
            }
            Payload::InstanceSection(section) => {
                for instance in section.clone() {
                    if let Instance::Instantiate { module_index, .. } = instance.ok()? {
                        instances.push((instance_count, module_index as usize));
                    }
                    instance_count += 1;
                }
            }
            // The others change the table of handles, or belong to asynchronous calls.
            Payload::ComponentCanonicalSection(section) => {
                for function in section.clone() {
                    use CanonicalFunction::{Lift, Lower};
                    matches!(function.ok()?, Lift { .. } | Lower { .. }).then_some(())?;
                }
            }
            _ => {}
        }
        if depth == 1
            && let Some((id, range)) = payload.as_section()
        {
            raw(id, &component[span(range)]).append_to(&mut out);
        }
    }
    let types = types?;
    let types = types.as_ref();
    let is_known = types.module_count() as usize == modules.len();
    let has_names = [SAVE, RESTORE, CALL_AND_RESTORE]
        .map(|name| types.component_item_for_export(name).is_some());
    if !is_known || has_names.contains(&true) || instances.len() as u32 >= instances_max {
        return None;
    }
    let instances: Vec<_> = (instances.into_iter())
        .map(|(instance, module)| (instance, &modules[module]))
        .collect();
    let mut with_memory = instances.iter().filter(|(_, state)| state.has_memory);
    let globals = instances.iter().map(|(_, state)| state.globals.len());
    let (Some(&(owner, _)), None, ..=GLOBALS_MAX) =
        (with_memory.next(), with_memory.next(), globals.sum())
    else {
        return None;
    };

    let call = types[types.core_instance_at(owner)]
        .exports(types)
        .get(CALL);
    let has_call = matches!(call, Some(EntityType::Func(ty)) if {
        let (ty, number) = (types[*ty].unwrap_func(), wasmparser::ValType::I32);
        ty.params() == [number; 2] && ty.results() == [number]
    });

    ModuleSection(&saving_module(&instances, owner, has_call)).append_to_component(&mut out);
    let arguments = (instances.iter())
        .map(|(instance, _)| (instance.to_string(), ModuleArg::Instance(*instance)));
    let mut section = InstanceSection::new();
    section.instantiate(types.module_count(), arguments);
    section.append_to_component(&mut out);

    let mut aliases = ComponentAliasSection::new();
    let memory = format!("{PREFIX}memory");
    for (instance, kind, name) in [
        (instance_count, ExportKind::Func, "save"),
        (instance_count, ExportKind::Func, "after-save"),
        (instance_count, ExportKind::Func, "restore"),
        (owner, ExportKind::Memory, &memory),
    ] {
        aliases.alias(Alias::CoreInstanceExport {
            instance,
            kind,
            name,
        });
    }
    if has_call {
        aliases.alias(Alias::CoreInstanceExport {
            instance: instance_count,
            kind: ExportKind::Func,
            name: CALL,
        });
    }
    aliases.append_to_component(&mut out);

    let (first_type, first_core) = (types.component_type_count(), types.function_count());
    let mut section = ComponentTypeSection::new();
    section.defined_type().list(PrimitiveValType::U8);
    for result in [Some(ComponentValType::Type(first_type)), None] {
        let parameters: [(&str, ComponentValType); 0] = [];
        section.function().params(parameters).result(result);
    }
    let (flag, number) = (PrimitiveValType::Bool, PrimitiveValType::U32);
    let mut function = section.function();
    function
        .params([("writes", flag), ("bytes", number)])
        .result(Some(number.into()));
    section.append_to_component(&mut out);

    let mut lifted = CanonicalFunctionSection::new();
    let options = [
        CanonicalOption::Memory(types.memory_count()),
        CanonicalOption::PostReturn(first_core + 1),
    ];
    lifted.lift(first_core, first_type + 1, options);
    lifted.lift(first_core + 2, first_type + 2, []);
    let mut names = vec![SAVE, RESTORE];
    if has_call {
        lifted.lift(first_core + 3, first_type + 3, []);
        names.push(CALL_AND_RESTORE);
    }
    lifted.append_to_component(&mut out);

    let mut exports = ComponentExportSection::new();
    for (function, name) in (types.component_function_count()..).zip(names) {
        exports.export(name, ComponentExportKind::Func, function, None);
    }
    exports.append_to_component(&mut out);
    Some(out)
}

fn raw(id: u8, data: &[u8]) -> RawSection<'_> {
    RawSection { id, data }
}

/// Returns the module with exports of its state. `None` if it can change a table or a segment, or has a mutable reference.
fn export_state(module: &[u8]) -> Option<(Vec<u8>, State)> {
    let (mut out, mut state) = (Module::new(), State::default());
    let (mut global_count, mut is_exported) = (0, false);
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload.ok()?;
        match &payload {
            Payload::ImportSection(section) => {
                for import in section.clone().into_imports() {
                    global_count += u32::from(matches!(import.ok()?.ty, TypeRef::Global(_)));
                }
            }
            Payload::MemorySection(section) => state.has_memory = section.count() > 0,
            Payload::GlobalSection(section) => {
                for (index, global) in (global_count..).zip(section.clone()) {
                    let ty = global.ok()?.ty;
                    if ty.mutable {
                        let number = ValType::try_from(ty.content_type).ok()?;
                        (!number.is_reference()).then(|| state.globals.push((index, number)))?;
                    }
                }
            }
            Payload::ExportSection(section) => {
                for export in section.clone() {
                    (!export.ok()?.name.starts_with(PREFIX)).then_some(())?;
                }
                let mut added = Vec::new();
                let memory = state
                    .has_memory
                    .then(|| ("memory".into(), ExportKind::Memory, 0));
                let globals = state.globals.iter();
                let globals = globals.map(|(at, _)| (at.to_string(), ExportKind::Global, *at));
                let mut count = section.count();
                for (name, kind, index) in memory.into_iter().chain(globals) {
                    format!("{PREFIX}{name}").encode(&mut added);
                    kind.encode(&mut added);
                    index.encode(&mut added);
                    count += 1;
                }
                let mut own = BinaryReader::new(&module[span(section.range())], 0);
                own.read_var_u32().ok()?;
                let mut data = Vec::new();
                count.encode(&mut data);
                data.extend(own.read_bytes(own.bytes_remaining()).ok()?);
                data.extend(added);
                out.section(&raw(SectionId::Export.into(), &data));
                is_exported = true;
                continue;
            }
            Payload::CodeSectionEntry(body) => {
                use Operator::{
                    DataDrop, ElemDrop, TableCopy, TableFill, TableGrow, TableInit, TableSet,
                };
                for operator in body.get_operators_reader().ok()? {
                    if let TableSet { .. }
                    | TableGrow { .. }
                    | TableFill { .. }
                    | TableCopy { .. }
                    | TableInit { .. }
                    | ElemDrop { .. }
                    | DataDrop { .. } = operator.ok()?
                    {
                        return None;
                    }
                }
            }
            _ => {}
        }
        if let Some((id, range)) = payload.as_section() {
            out.section(&raw(id, &module[span(range)]));
        }
    }
    let is_stateless = state.globals.is_empty() && !state.has_memory;
    (is_exported || is_stateless).then(|| (out.finish(), state))
}

/// The module that imports the state of these instances, and has a copy of each global.
fn saving_module(instances: &[(u32, &State)], memory_owner: u32, has_call: bool) -> Module {
    let mutable = |val_type| GlobalType {
        val_type,
        mutable: true,
        shared: false,
    };
    let (mut imports, mut copies) = (ImportSection::new(), GlobalSection::new());
    for (instance, state) in instances {
        for &(index, ty) in &state.globals {
            let name = format!("{PREFIX}{index}");
            imports.import(&instance.to_string(), &name, mutable(ty));
            let zero = match ty {
                ValType::I64 => ConstExpr::i64_const(0),
                ValType::F32 => ConstExpr::f32_const(0.0.into()),
                ValType::F64 => ConstExpr::f64_const(0.0.into()),
                ValType::V128 => ConstExpr::v128_const(0),
                _ => ConstExpr::i32_const(0),
            };
            copies.global(mutable(ty), &zero);
        }
    }
    let count = copies.len();
    let memory = MemoryType {
        minimum: 0,
        maximum: None,
        memory64: false,
        shared: false,
        page_size_log2: None,
    };
    let owner = memory_owner.to_string();
    imports.import(&owner, &format!("{PREFIX}memory"), memory);

    // A list is returned through the memory. This global keeps the first eight bytes meanwhile.
    let first_bytes = 2 * count;
    copies.global(mutable(ValType::I64), &ConstExpr::i64_const(0));
    let at = |offset| MemArg {
        offset,
        align: 0,
        target: wasm_encoder::MemArgTarget::Memory(0),
        ordering: None,
    };
    let [mut save, mut after_save, mut restore] = [(); 3].map(|()| Function::new([]));
    for global in 0..count {
        let copy = count + global;
        save.instructions().global_get(global).global_set(copy);
        restore.instructions().global_get(copy).global_set(global);
    }
    let mut code = save.instructions();
    code.i32_const(0).i64_load(at(0)).global_set(first_bytes);
    code.i32_const(0).i32_const(0).i32_store(at(0));
    code.i32_const(0).memory_size(0).i32_const(16).i32_shl();
    code.i32_store(at(4)).i32_const(0).end();
    let mut code = after_save.instructions();
    code.i32_const(0).global_get(first_bytes);
    code.i64_store(at(0)).end();
    restore.instructions().end();

    let number = ValType::I32;
    let mut defined = vec![
        ("save", vec![], Some(number), save),
        ("after-save", vec![number], None, after_save),
        ("restore", vec![], None, restore),
    ];
    if has_call {
        // The import is function 0, so `restore` is function 3.
        imports.import(&owner, CALL, wasm_encoder::EntityType::Function(3));
        let mut call = Function::new([]);
        let mut code = call.instructions();
        code.local_get(0).local_get(1).call(0).local_tee(0);
        code.i32_const(ABSENT.cast_signed()).i32_ne();
        code.if_(BlockType::Empty).call(3).end().local_get(0).end();
        defined.push((CALL, vec![number; 2], Some(number), call));
    }
    let (mut types, mut functions) = (TypeSection::new(), FunctionSection::new());
    let (mut exports, mut code) = (ExportSection::new(), CodeSection::new());
    for (index, (name, parameters, result, body)) in (0..).zip(defined) {
        types.ty().function(parameters, result);
        functions.function(index);
        exports.export(name, ExportKind::Func, index + u32::from(has_call));
        code.function(&body);
    }
    let mut module = Module::new();
    module.section(&types).section(&imports).section(&functions);
    module.section(&copies).section(&exports).section(&code);
    module
}

//! Rewrites a component. Each component in it begins by importing the intrinsics, and passes them to all that it instantiates.

use std::convert::Infallible;

use wasm_encoder::reencode::{Reencode, ReencodeComponent, component_utils};
use wasm_encoder::{
    Alias, CanonicalFunctionSection, Component, ComponentAliasSection, ComponentExportKind,
    ComponentImportSection, ComponentInstanceSection, ComponentType, ComponentTypeRef,
    ComponentTypeSection, EntityType, ExportKind, InstanceSection, InstanceType, ModuleArg,
    ModuleSection, ModuleType, NestedComponentSection, PrimitiveValType,
};
use wasmparser::{
    ComponentInstance, ComponentTypeDeclaration, CustomSectionReader, Instance,
    ModuleTypeDeclaration, Parser, Validator, WasmFeatures,
};

use super::{ADDED, Error, IMPORT, INTRINSICS, module};
use crate::sandbox::source_lines::SourceLines;

/// A component that counts its fuel and its stack.
pub(in crate::sandbox) struct Metered {
    binary: Vec<u8>,
    /// The fuel for instantiating each of its core modules once.
    pub(in crate::sandbox) instantiation_fuel: u64,
    pub(in crate::sandbox) lines: SourceLines,
}

impl Metered {
    pub(in crate::sandbox) fn binary(&self) -> &[u8] {
        &self.binary
    }
}

/// Validates a component for these features of WebAssembly, and rewrites it and its source lines.
pub(in crate::sandbox) fn instrument(
    component: &[u8],
    features: WasmFeatures,
    lines: SourceLines,
) -> Result<Metered, Error> {
    // An invalid index could become that of an intrinsic, and an unknown instruction could leave a function unpaid.
    Validator::new_with_features(features).validate_all(component)?;
    let mut rewriter = Rewriter {
        scopes: Vec::new(),
        instantiation_fuel: 0,
        lines,
    };
    let binary = rewriter.component(Parser::new(0), component, component)?;
    Ok(Metered {
        binary: binary.finish(),
        instantiation_fuel: rewriter.instantiation_fuel,
        lines: rewriter.lines,
    })
}

struct Rewriter {
    /// For each open scope of indexes, whether it is a component. The others are declarations of types, whose indexes stay.
    scopes: Vec<bool>,
    instantiation_fuel: u64,
    lines: SourceLines,
}

impl Rewriter {
    fn component(
        &mut self,
        parser: Parser,
        bytes: &[u8],
        whole: &[u8],
    ) -> Result<Component, Error> {
        let mut component = prelude();
        self.scopes.push(true);
        component_utils::parse_component(self, &mut component, parser, bytes, whole)?;
        self.scopes.pop();
        Ok(component)
    }

    /// An index in the scope that is `outward` steps away, if the prelude has `added` items of its kind.
    fn moved(&self, outward: u32, index: u32, added: u32) -> u32 {
        let is_component = self.scopes.iter().nth_back(outward as usize) == Some(&true);
        if is_component { index + added } else { index }
    }
}

/// The beginning of each component. It defines one type, instance and core instance, and each intrinsic as a function and a core
/// function.
pub(super) fn prelude() -> Component {
    let (mut types, mut imports) = (ComponentTypeSection::new(), ComponentImportSection::new());
    types.instance(&instance_type());
    imports.import(IMPORT, ComponentTypeRef::Instance(0));
    let (mut aliases, mut lowered) = (
        ComponentAliasSection::new(),
        CanonicalFunctionSection::new(),
    );
    let mut exports = Vec::new();
    for (index, (name, ..)) in (0..).zip(INTRINSICS) {
        let (instance, kind) = (0, ComponentExportKind::Func);
        aliases.alias(Alias::InstanceExport {
            instance,
            kind,
            name,
        });
        lowered.lower(index, []);
        exports.push((name, ExportKind::Func, index));
    }
    let mut instances = InstanceSection::new();
    instances.export_items(exports);
    let mut component = Component::new();
    component
        .section(&types)
        .section(&imports)
        .section(&aliases);
    component.section(&lowered).section(&instances);
    component
}

fn instance_type() -> InstanceType {
    let (mut instance, number) = (InstanceType::new(), PrimitiveValType::U64);
    for (index, (name, parameters, has_result)) in (0..).zip(INTRINSICS) {
        let parameters = parameters.iter().map(|name| (*name, number));
        let result = has_result.then_some(number.into());
        instance.ty().function().params(parameters).result(result);
        instance.export(name, ComponentTypeRef::Func(index));
    }
    instance
}

impl Reencode for Rewriter {
    type Error = Infallible;

    fn function_index(&mut self, function: u32) -> Result<u32, Error> {
        Ok(self.moved(0, function, ADDED))
    }
}

impl ReencodeComponent for Rewriter {
    fn component_type_index(&mut self, ty: u32) -> u32 {
        self.moved(0, ty, 1)
    }

    fn outer_component_type_index(&mut self, outward: u32, ty: u32) -> u32 {
        self.moved(outward, ty, 1)
    }

    fn component_instance_index(&mut self, instance: u32) -> u32 {
        self.moved(0, instance, 1)
    }

    fn instance_index(&mut self, instance: u32) -> u32 {
        self.moved(0, instance, 1)
    }

    fn component_func_index(&mut self, function: u32) -> u32 {
        self.moved(0, function, ADDED)
    }

    fn push_depth(&mut self) {
        self.scopes.push(false);
    }

    fn pop_depth(&mut self) {
        self.scopes.pop();
    }

    fn parse_component_submodule(
        &mut self,
        component: &mut Component,
        _: Parser,
        bytes: &[u8],
    ) -> Result<(), Error> {
        self.instantiation_fuel += module::instantiation_fuel(bytes)?;
        component.section(&ModuleSection(&module::instrument(bytes, &mut self.lines)?));
        Ok(())
    }

    fn parse_component_subcomponent(
        &mut self,
        component: &mut Component,
        parser: Parser,
        bytes: &[u8],
        whole: &[u8],
    ) -> Result<(), Error> {
        component.section(&NestedComponentSection(
            &self.component(parser, bytes, whole)?,
        ));
        Ok(())
    }

    fn parse_component_custom_section(
        &mut self,
        _: &mut Component,
        _: CustomSectionReader<'_>,
    ) -> Result<(), Error> {
        Ok(())
    }

    fn parse_instance(
        &mut self,
        section: &mut InstanceSection,
        instance: Instance<'_>,
    ) -> Result<(), Error> {
        let Instance::Instantiate { module_index, args } = instance else {
            return component_utils::parse_instance(self, section, instance);
        };
        let own = args
            .iter()
            .map(|it| (it.name, self.instance_index(it.index)));
        let all: Vec<_> = own.chain([(IMPORT, 0)]).collect();
        let all = all
            .into_iter()
            .map(|(name, index)| (name, ModuleArg::Instance(index)));
        section.instantiate(module_index, all);
        Ok(())
    }

    fn parse_component_instance(
        &mut self,
        section: &mut ComponentInstanceSection,
        instance: ComponentInstance<'_>,
    ) -> Result<(), Error> {
        let ComponentInstance::Instantiate {
            component_index,
            args,
        } = instance
        else {
            return component_utils::parse_component_instance(self, section, instance);
        };
        let own = (args.iter()).map(|it| {
            (
                it.name,
                it.kind.into(),
                self.component_external_index(it.kind, it.index),
            )
        });
        let all: Vec<_> = own
            .chain([(IMPORT, ComponentExportKind::Instance, 0)])
            .collect();
        section.instantiate(component_index, all);
        Ok(())
    }

    /// A module that is passed to a component must still fit the type that this declares.
    fn component_module_type(
        &mut self,
        declarations: Box<[ModuleTypeDeclaration<'_>]>,
    ) -> Result<ModuleType, Error> {
        let mut ty = component_utils::component_module_type(self, declarations)?;
        for (name, parameters, result) in module::signatures() {
            let index = ty.type_count();
            ty.ty().function(parameters, result);
            ty.import(IMPORT, name, EntityType::Function(index));
        }
        Ok(ty)
    }

    /// The same for a component.
    fn component_type(
        &mut self,
        declarations: Box<[ComponentTypeDeclaration<'_>]>,
    ) -> Result<ComponentType, Error> {
        let mut ty = component_utils::component_type(self, declarations)?;
        let index = ty.type_count();
        ty.ty().instance(&instance_type());
        ty.import(IMPORT, ComponentTypeRef::Instance(index));
        Ok(ty)
    }
}

//! Splits the columns of a summary into what is computed for each record, and what is computed from the results.

use super::{
    Expression, Field, Step, Type,
    error::{Mistake, mistake},
    expression::Operator,
    lexer::tokens,
};
use crate::{QueryError, Selected, summary::Column};

/// The name of a summary's first column.
pub(crate) const WINDOW_START: &str = "window_start";

/// Collects the aggregates of a list of columns. The results of a row are its window, its groups and these aggregates.
pub(crate) struct Grouping<'a> {
    /// The texts of `select` and of `group-by`.
    pub texts: [&'a str; 2],
    pub groups: &'a [Selected],
    pub aggregates: Vec<Column>,
}

impl Grouping<'_> {
    /// Returns all columns of the summary: the window, the groups that are not selected, and the selected ones.
    pub fn columns(&mut self, mut selected: Vec<Selected>, has_window: bool) -> Result<Vec<Selected>, QueryError> {
        let text = self.texts[0];
        for expression in selected.iter_mut().filter_map(|column| column.expression.as_mut()) {
            self.lift(expression).map_err(|mistake| QueryError::new("select", text, mistake))?;
        }
        let is_selected = |number: usize| {
            let mut all = selected.iter().filter_map(|column| column.expression.as_ref());
            all.any(|one| matches!(one.operator, Operator::Result(own) if own == number))
        };
        let column = |name: &str, number, result| Selected {
            name: name.to_owned(),
            expression: Some(Expression::leaf(Operator::Result(number), result)),
        };
        let groups = self.groups.iter().zip(1..).filter(|(_, number)| !is_selected(*number));
        let groups = groups.map(|(group, number)| column(&group.name, number, group.result().unwrap_or(Type::Any)));
        let mut all: Vec<_> =
            has_window.then(|| column(WINDOW_START, 0, Type::Time)).into_iter().chain(groups).collect();
        all.extend(selected);
        for (index, Selected { name, .. }) in all.iter().enumerate() {
            if all[..index].iter().any(|other| other.name.to_lowercase() == name.to_lowercase()) {
                let message = format!("the window or a group has the name {name} too; add AS and another name");
                return Err(QueryError::whole("select", text, message));
            }
        }
        Ok(all)
    }

    fn lift(&mut self, expression: &mut Expression) -> Result<(), Mistake> {
        let group = self
            .groups
            .iter()
            .position(|group| group.expression.as_ref().is_some_and(|group| self.is_same(expression, group)));
        let number = match (group, &expression.operator) {
            (Some(index), _) => 1 + index,
            (_, Operator::Aggregate(function)) => {
                let operand = expression.operands.remove(0);
                let repeats_operand = self.aggregates.last().is_some_and(|last| last.operand.is_same_path(&operand));
                let counter = expression.operands.pop();
                self.aggregates.push(Column { function: *function, operand, repeats_operand, counter });
                self.groups.len() + self.aggregates.len()
            }
            (
                _,
                Operator::Field(_)
                | Operator::Path(..)
                | Operator::Element(..)
                | Operator::Metric(..)
                | Operator::MqttLevel(_),
            ) => {
                let message =
                    "a row of a summary has many records; group by this, or put it into a function such as LAST";
                return mistake(&expression.at, message);
            }
            _ => return expression.operands.iter_mut().try_for_each(|operand| self.lift(operand)),
        };
        *expression = Expression::leaf(Operator::Result(number), expression.result);
        Ok(())
    }

    fn is_same(&self, selected: &Expression, group: &Expression) -> bool {
        let words = |clause: usize, of: &Expression| {
            let all = tokens(&self.texts[clause][of.at.clone()], false).unwrap_or_default();
            all.into_iter().map(|(token, _)| token).collect::<Vec<_>>()
        };
        match (&selected.operator, &group.operator) {
            (Operator::Field(one), Operator::Field(other)) => one == other,
            (Operator::Literal(_), _) => false,
            _ => words(0, selected) == words(1, group),
        }
    }
}

impl Selected {
    /// Returns a column that reads this one back from the JSON object into which it was written.
    pub(crate) fn read_back(&self) -> Self {
        let result = self.result().unwrap_or(Type::Any);
        // The path has no number, so nobody reports it as missing.
        let path = Operator::Path(Field::Value, vec![Step::Member(self.name.clone())], usize::MAX);
        let mut expression = Expression::leaf(path, result);
        if result == Type::Time {
            let text = std::mem::replace(&mut expression, Expression::leaf(Operator::Cast(result), result));
            expression.operands.push(text);
        }
        Self { name: self.name.clone(), expression: Some(expression) }
    }
}
